//! A watch channel that wakes receivers in the order in which they began to wait. Tokio's watch channel wakes them in
//! an order that a simulation's seed does not control.

use std::sync::Arc;
use tokio::sync::{Notify, watch};

/// Wakes all receivers when the sender is dropped.
struct Queue(Arc<Notify>);

impl Drop for Queue {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

/// The sending side.
pub struct WatchSender<T> {
    // Declared before `waiting`, so it is dropped first: receivers woken by the drop of the queue find the sender
    // gone.
    told: watch::Sender<T>,
    waiting: Queue,
}

/// The receiving side. It sees the latest value; values that were replaced quickly may be skipped.
#[derive(Clone)]
pub struct WatchReceiver<T> {
    told: watch::Receiver<T>,
    waiting: Arc<Notify>,
}

/// The sender was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the watch channel is closed")]
pub struct SenderGone;

impl<T> WatchSender<T> {
    /// A channel that starts with `value`.
    pub fn new(value: T) -> Self {
        Self { told: watch::Sender::new(value), waiting: Queue(Arc::default()) }
    }

    /// Lets `modify` change the value, and wakes receivers if it returns `true`.
    pub fn send_if_modified(&self, modify: impl FnOnce(&mut T) -> bool) {
        if self.told.send_if_modified(modify) {
            self.waiting.0.notify_waiters();
        }
    }

    /// The current value. Drop the reference soon: changes wait while it exists.
    pub fn borrow(&self) -> watch::Ref<'_, T> {
        self.told.borrow()
    }

    /// A new receiver.
    pub fn subscribe(&self) -> WatchReceiver<T> {
        WatchReceiver { told: self.told.subscribe(), waiting: self.waiting.0.clone() }
    }
}

impl<T> WatchReceiver<T> {
    /// The current value. Drop the reference soon: the sender blocks while it exists.
    pub fn borrow(&self) -> watch::Ref<'_, T> {
        self.told.borrow()
    }

    /// The current value, marked as seen: [`WatchReceiver::changed`] waits for the next one.
    pub fn borrow_and_update(&mut self) -> watch::Ref<'_, T> {
        self.told.borrow_and_update()
    }

    /// Completes when the value has changed since the last [`WatchReceiver::borrow_and_update`] or the last
    /// completion of this method.
    ///
    /// # Errors
    /// The sender was dropped.
    pub async fn changed(&mut self) -> Result<(), SenderGone> {
        loop {
            // Created before the look, so that it hears of every change after it.
            let told = self.waiting.notified();
            match self.told.has_changed() {
                Ok(true) => {
                    self.told.mark_unchanged();
                    return Ok(());
                }
                Ok(false) => told.await,
                Err(_) => return Err(SenderGone),
            }
        }
    }

    /// Completes when `holds` returns `true` for the value.
    ///
    /// # Errors
    /// The sender was dropped.
    pub async fn wait_for(&mut self, holds: impl Fn(&T) -> bool) -> Result<(), SenderGone> {
        while !holds(&self.told.borrow_and_update()) {
            self.changed().await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: std::time::Duration = std::time::Duration::from_secs(60);

    #[tokio::test]
    async fn those_who_wait_hear_in_the_order_in_which_they_came_and_that_it_is_over() {
        let news = WatchSender::new(0);
        let order = Arc::new(parking_lot::Mutex::new(Vec::new()));
        let waiting: Vec<_> = (0..20)
            .map(|number| {
                let (mut heard, order) = (news.subscribe(), order.clone());
                tokio::spawn(async move {
                    heard.wait_for(|value| *value == 1).await.expect("told");
                    order.lock().push(number);
                    heard.changed().await
                })
            })
            .collect();
        tokio::task::yield_now().await;
        news.send_if_modified(|value| std::mem::replace(value, 1) != 1);
        tokio::task::yield_now().await;
        drop(news);
        for ended in waiting {
            let heard = tokio::time::timeout(SOON, ended).await.expect("in time");
            assert_eq!(heard.expect("no panic"), Err(SenderGone));
        }
        assert_eq!(*order.lock(), (0..20).collect::<Vec<_>>());
    }
}
