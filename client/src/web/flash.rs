//! Messages for the next page, such as "Your order is on its way".
//!
//! Each is a value of its own, so requests that leave some at the same time lose none.

use super::{
    Session, SessionError,
    state::{State, json},
};
use serde::{Serialize, de::DeserializeOwned};

/// How their keys begin. A number follows, for their order, and a random one.
const FLASH: &str = "sojourn.flash.";

/// How many wait at most. Some visitors, such as scripts, never ask for the page that shows them.
const WAITING_MAX: usize = 32;

impl Session {
    /// Queues a flash message for the next handler that calls [`Session::take_flashes`], usually after a redirect.
    ///
    /// # Errors
    /// As [`Session::insert`].
    pub async fn flash(&self, message: impl Serialize) -> Result<(), SessionError> {
        let message = json(FLASH, &message)?;
        let mut state = self.shared.read().await?;
        let waiting = state.flashes();
        let last: Option<u32> = waiting.last().and_then(|key| key[FLASH.len()..].split('.').next()?.parse().ok());
        let number = last.map_or(0, |last| last.saturating_add(1));
        waiting.iter().rev().skip(WAITING_MAX - 1).for_each(|oldest| state.change(oldest, None));
        state.change(&format!("{FLASH}{number:010}.{:08x}", rand::random::<u32>()), Some(message));
        Ok(())
    }

    /// Removes and returns the flash messages of this type, oldest first.
    ///
    /// # Errors
    /// Fails if the store is unreachable.
    pub async fn take_flashes<T: DeserializeOwned>(&self) -> Result<Vec<T>, SessionError> {
        let (mut state, mut messages) = (self.shared.read().await?, Vec::new());
        for key in state.flashes() {
            if let Ok(Some(message)) = state.typed(&key) {
                messages.push(message);
                state.change(&key, None);
            }
        }
        Ok(messages)
    }
}

impl State {
    fn flashes(&self) -> Vec<String> {
        self.keys().into_iter().filter(|key| key.starts_with(FLASH)).collect()
    }
}
