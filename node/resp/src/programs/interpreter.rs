//! Runs the programs of other regions on a draft. They get the namespace of their keys and no other right.

use super::{Message, Replied, Replies, Requests};
use crate::{
    args::OwnedArgs,
    clients::Client,
    namespace_policy,
    reply::Protocol,
    scripting::{Commands, on_own_thread},
    server::Server,
    session::{SelectedNamespace, Session},
    writer::renew_epochs,
};
use futures::future::BoxFuture;
use sojourn_cluster::{
    backend::programs::{Evaluation, Interpreter},
    drafting::Draft,
};
use sojourn_core::{Command, Key, View};
use sojourn_proto::wire::{decode_all, encode};
use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

impl Interpreter for Server {
    fn evaluate(
        self: Arc<Self>,
        program: Box<[u8]>,
        sessions: Vec<(Key, Option<Box<View>>)>,
    ) -> BoxFuture<'static, Option<Evaluation>> {
        Box::pin(evaluate(self, program, sessions))
    }
}

async fn evaluate(
    server: Arc<Server>,
    program: Box<[u8]>,
    sessions: Vec<(Key, Option<Box<View>>)>,
) -> Option<Evaluation> {
    let (requests, region) = (decode_all::<Requests>(&program).ok()?, server.backend.region());
    let namespace = Arc::new(SelectedNamespace::new(region.namespaces.get(&sessions.first()?.0.namespace())?, &region));
    let missing = BTreeSet::from_iter(sessions.iter().filter(|(_, view)| view.is_none()).map(|(key, _)| key.clone()));
    let mut draft = Draft::new(region.region, server.backend.now_ms());
    draft.keeps_deletes = true;
    sessions.into_iter().for_each(|(key, view)| draft.put(key, view));
    let (client, _inbox) = Client::new(0, SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)), server.address);
    let mut session = Session::new(client, false, region);
    session.namespace = Some(Arc::clone(&namespace));
    let mut commands = Commands::new(Arc::clone(&server), session.of_script(), draft, None);
    commands.is_remote = true;
    let (replies, (changes, messages)) =
        on_own_thread(&server, namespace.id, false, move || Some((run(&mut commands, &requests)?, commands.end())))
            .await
            .ok()??;
    let mut steps = changes.steps;
    let creating = steps
        .iter()
        .filter(|(key, _)| missing.contains(key))
        .map(|(key, op)| Command::new(key.clone(), namespace.rules, op.clone()));
    // The sender applies its own quota, and has the error for it.
    namespace_policy::excess(&server, &namespace, &Vec::from_iter(creating)).is_empty().then_some(())?;
    renew_epochs(&server, &mut steps).await.ok()?;
    let messages =
        messages.into_iter().map(|(_, channel, text)| Message { channel: channel[..].into(), text: text[..].into() });
    Some(Evaluation { steps, reply: encode(&Replies { replies, messages: messages.collect() }).into() })
}

fn run(commands: &mut Commands, requests: &Requests) -> Option<Vec<Replied>> {
    let protocol = if requests.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
    let run_one = |words: &Vec<Box<[u8]>>| {
        let request = OwnedArgs::from_words(&Vec::from_iter(words.iter().map(|word| &**word)));
        let (is_error, text) = match commands.run_request(request.as_args(), protocol)? {
            Ok(reply) => (false, reply.as_bytes().into()),
            Err(error) => (true, error.0.as_bytes().into()),
        };
        Some(Replied { is_error, text, steps: commands.draft.step_count() as u64 })
    };
    requests.words.iter().map(run_one).collect()
}
