//! Frames over real sockets.

use super::*;
use crate::{
    certificates::samples::{Authority, Says},
    peers::{ConnectOptions, Enquiry, Network, RemoteIdentity, TcpEnquiry, TcpNetwork, frame_format, tcp::RETRY_MIN},
};
use futures::future::BoxFuture;
use sojourn_core::RegionId;
use sojourn_proto::wire::FORMAT_VERSION;
use sojourn_storage::env::RealEnv;
use tokio::{io::AsyncWriteExt, sync::mpsc};

#[test]
fn frames_come_out_whole_however_they_are_cut() {
    let frames: Vec<Vec<u8>> = [0, 1, 5, 70_000, 3].iter().map(|length| vec![*length as u8; *length]).collect();
    let wire: Vec<u8> =
        frames.iter().flat_map(|frame| [&(frame.len() as u32).to_le_bytes(), &frame[..]].concat()).collect();
    for step in [1, 2, 3, 7, 4_096, wire.len()] {
        let (mut input, mut found) = (BytesMut::new(), Vec::new());
        for piece in wire.chunks(step) {
            input.extend_from_slice(piece);
            while let Some(frame) = take_frame(&mut input).expect("frames") {
                found.push(frame.to_vec());
            }
        }
        assert!(found == frames && input.is_empty(), "in steps of {step}");
    }
}

#[test]
fn a_frame_above_the_bound_is_refused_before_it_is_read() {
    let mut input = BytesMut::from(&(FRAME_BYTES_MAX as u32 + 1).to_le_bytes()[..]);
    assert!(take_frame(&mut input).is_err());
}

#[test]
fn a_length_alone_takes_little_memory() {
    let mut input = BytesMut::from(&(FRAME_BYTES_MAX as u32).to_le_bytes()[..]);
    assert!(take_frame(&mut input).expect("a frame that has just begun").is_none());
    assert!(input.capacity() <= 2 * PROMISED_BYTES_MAX, "{} bytes", input.capacity());
}

struct Ears(mpsc::UnboundedSender<Inbound>);

impl Receiver for Ears {
    fn receive(&self, inbound: Inbound) {
        let _gone = self.0.send(inbound);
    }
    fn asked(&self, question: Bytes) -> BoxFuture<'static, Option<Vec<u8>>> {
        Box::pin(std::future::ready(Some([b"you asked ", &question[..]].concat())))
    }
}

fn ears() -> (Arc<Ears>, mpsc::UnboundedReceiver<Inbound>) {
    let (ears, heard) = mpsc::unbounded_channel();
    (Arc::new(Ears(ears)), heard)
}

fn first_node(ears: Arc<Ears>) -> PeersServer {
    PeersServer::new(Identity { region: "na".to_owned(), node: NodeId(1), disk: 1 }, Arc::new(Roster::new(0)), ears)
}

/// Runs node 1. Returns its address, and what it hears.
async fn server(certificates: Option<Arc<Certificates>>) -> (String, mpsc::UnboundedReceiver<Inbound>) {
    let (ears, heard) = ears();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    tokio::spawn(first_node(ears).with_certificates(certificates).serve(listener, std::future::pending()));
    (address, heard)
}

/// Connects node 2 of a region to node 1. Returns the queue for its frames, and what it hears.
fn call(
    (region, lane): (&str, Lane),
    address: &str,
    certificates: Option<Arc<Certificates>>,
) -> (mpsc::Sender<Bytes>, mpsc::UnboundedReceiver<Inbound>) {
    let (roster, (ears, heard)) = (Roster::new(0), ears());
    roster.expect(NodeId(1), address.to_owned());
    let identity = Identity { region: region.to_owned(), node: NodeId(2), disk: 2 };
    let options = ConnectOptions { certificates, ..ConnectOptions::default() };
    (TcpNetwork::new(identity, Arc::new(roster), options).open(NodeId(1), lane, ears), heard)
}

#[tokio::test]
async fn frames_arrive_in_order_and_a_loss_is_told() {
    let (address, mut heard) = server(None).await;
    let (way, mut own) = call(("na", Lane::Bulk), &address, None);
    for number in 0..100u32 {
        way.send(Bytes::from(number.to_le_bytes().repeat(1_000))).await.expect("a way");
    }
    for number in 0..100u32 {
        let Some(Inbound::Frame { from, lane, bytes }) = heard.recv().await else { panic!("a frame") };
        assert_eq!((from, lane, &bytes[..4]), (NodeId(2), Lane::Bulk, &number.to_le_bytes()[..]));
    }
    assert!(own.try_recv().is_err(), "nothing was lost");
    drop(way);
    assert!(matches!(heard.recv().await, Some(Inbound::Ended { from: NodeId(2), lane: Lane::Bulk })));
}

/// Forwards connections to `address`. One that has not agreed on small packets stops for good at its first large one.
async fn black_hole(address: String) -> String {
    const MTU: usize = 1_200;
    let forward = async |near: TcpStream, address: String| -> io::Result<()> {
        let is_small = socket2::SockRef::from(&near).tcp_mss()? as usize <= MTU;
        let ((mut from, mut back), (mut replies, mut to)) =
            (near.into_split(), TcpStream::connect(address).await?.into_split());
        tokio::spawn(async move { tokio::io::copy(&mut replies, &mut back).await });
        let mut buffer = vec![0; 4 * MTU];
        loop {
            match from.read(&mut buffer).await? {
                0 => return Ok(()),
                length if length > MTU && !is_small => std::future::pending().await,
                length => to.write_all(&buffer[..length]).await?,
            }
        }
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let entrance = listener.local_addr().expect("an address").to_string();
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            tokio::spawn(forward(near, address.clone()));
        }
    });
    entrance
}

#[tokio::test]
async fn only_a_route_that_drops_large_packets_gets_small_ones_on_both_lanes() {
    let run = async |drops_large_packets: bool| {
        let [na, eu] = [(0, "na", 1, "eu"), (1, "eu", 0, "na")].map(|(region, name, other, other_name)| {
            let roster = Arc::new(RemoteRoster::new([(RegionId(other), other_name.to_owned())].into()));
            roster.introduce(RemoteIdentity { world: 7, region, region_name: name.to_owned(), node: 1 });
            roster
        });
        let ((their_ears, mut heard), (own_ears, mut own)) = (ears(), ears());
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let server = first_node(their_ears.clone()).with_remote_regions(na, their_ears);
        tokio::spawn(server.serve(listener, std::future::pending()));
        let address = if drops_large_packets { black_hole(address).await } else { address };
        eu.learn(RegionId(0), &[(NodeId(1), address)].into());
        let (peer, network) =
            (RemoteRoster::number(RegionId(0), NodeId(1)), TcpNetwork::abroad(eu.clone(), ConnectOptions::default()));
        eu.links.note_answer(peer, Duration::ZERO);
        let lanes = Lane::ALL.map(|lane| network.open(peer, lane, own_ears.clone()));
        network.redial(peer, Lane::Bulk, true);
        // The redial, and then one for each lane if the size changes.
        let mut reconnects = 0;
        while reconnects < 3
            && let Ok(event) = tokio::time::timeout(Duration::from_secs(5), own.recv()).await
        {
            assert!(matches!(event, Some(Inbound::Reconnected { .. })), "{event:?}");
            reconnects += 1;
        }
        for lane in &lanes {
            lane.send(vec![7; 40_000].into()).await.expect("open");
            let event = tokio::time::timeout(Duration::from_secs(5), heard.recv()).await;
            assert!(matches!(event, Ok(Some(Inbound::Frame { bytes, .. })) if bytes.len() == 40_000));
        }
        (reconnects, eu.links.with(|links| links[&peer].small_packets_since.is_some()))
    };
    assert_eq!(tokio::join!(run(true), run(false)), ((3, true), (1, false)));
}

#[tokio::test]
async fn a_redial_reports_no_loss_on_either_side() {
    let ((address, mut heard), roster, (ears, mut own)) = (server(None).await, Roster::new(0), ears());
    roster.expect(NodeId(1), address);
    let identity = Identity { region: "na".to_owned(), node: NodeId(2), disk: 2 };
    let network = TcpNetwork::new(identity, Arc::new(roster), ConnectOptions::default());
    let frames = network.open(NodeId(1), Lane::Fast, ears);
    for _connection in 0..5 {
        frames.send(Bytes::from_static(b"frame")).await.expect("open");
        assert!(matches!(heard.recv().await, Some(Inbound::Frame { .. })));
        network.redial(NodeId(1), Lane::Fast, true);
        assert!(matches!(own.recv().await, Some(Inbound::Reconnected { .. })));
    }
}

#[tokio::test]
async fn strangers_are_refused_and_frames_to_them_are_lost() {
    let (address, _heard) = server(None).await;
    let (_way, mut own) = call(("eu", Lane::Fast), &address, None);
    assert!(matches!(own.recv().await, Some(Inbound::Lost { to: NodeId(1), lane: Lane::Fast })));
    let asked = TcpEnquiry::default().ask(address.clone(), Bytes::from_static(b"who")).await;
    assert_eq!(asked.map(|answer| answer.to_vec()), Ok(b"you asked who".to_vec()));
    let mut stranger = TcpStream::connect(&address).await.expect("connected");
    stranger.write_all(b"GET / HTTP/1.1\r\n\r\n").await.expect("written");
    assert_eq!(stranger.read(&mut [0; 16]).await.unwrap_or(0), 0, "the connection ends");
}

#[tokio::test]
async fn a_process_that_has_ended_is_told_from_one_that_stands_still() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let (_way, mut own) = call(("na", Lane::Fast), &address, None);
    let (silent, _) = listener.accept().await.expect("a caller");
    tokio::time::sleep(RETRY_MIN * 5).await;
    while let Ok(told) = own.try_recv() {
        assert!(!matches!(told, Inbound::Gone { .. }), "it may go on in a moment");
    }
    drop((silent, listener));
    while !matches!(own.recv().await.expect("the connection is tried again"), Inbound::Gone { peer: NodeId(1) }) {}
}

#[test]
fn a_node_does_not_take_itself_for_another_one() {
    let server = first_node(ears().0);
    let refusal = |node, disk| {
        let purpose = Purpose::Frames { lane: Lane::Fast, world: 0, region: "na".to_owned(), node, disk };
        server.check(frame_format(FORMAT_VERSION), purpose).err()
    };
    assert_eq!(refusal(1, 1).as_deref(), Some(IS_ITSELF));
    assert_eq!(refusal(1, 2).as_deref(), Some(HAS_ITS_NUMBER));
    assert_eq!(refusal(2, 2), None);
}

fn certified(authority: &Authority) -> Option<Arc<Certificates>> {
    let directory = tempfile::tempdir().expect("a directory");
    let files = authority.certify(directory.path(), &Says::default());
    Some(Certificates::open(&RealEnv::current(), &files).expect("good files"))
}

#[tokio::test]
async fn frames_go_over_tls_between_nodes_of_one_authority() {
    let authority = Authority::draw();
    let (address, mut heard) = server(certified(&authority)).await;
    let (way, mut own) = call(("na", Lane::Bulk), &address, certified(&authority));
    for number in 0..100u32 {
        way.send(Bytes::from(number.to_le_bytes().repeat(10_000))).await.expect("a way");
    }
    for number in 0..100u32 {
        let came = tokio::time::timeout(GREETING_TIMEOUT * 30, heard.recv()).await.expect("in time");
        let Some(Inbound::Frame { from, lane, bytes }) = came else { panic!("a frame") };
        assert_eq!((from, lane, &bytes[..4]), (NodeId(2), Lane::Bulk, &number.to_le_bytes()[..]));
    }
    assert!(own.try_recv().is_err(), "nothing was lost");
}

#[tokio::test]
async fn whoever_shows_no_certificate_of_the_authority_is_told_why_it_is_refused() {
    let (authority, other) = (Authority::draw(), Authority::draw());
    let (address, mut heard) = server(certified(&authority)).await;
    let (plain_address, _) = server(None).await;
    let question = Bytes::from_static(b"who");
    let ask = async |certificates, address: &str| {
        let enquiry = TcpEnquiry(ConnectOptions { certificates, ..ConnectOptions::default() });
        enquiry.ask(address.to_owned(), question.clone()).await.map_err(|error| error.to_string())
    };
    assert!(ask(certified(&authority), &address).await.is_ok());
    let plain = ask(None, &address).await.expect_err("refused");
    assert!(plain.contains("tls.certificate") && plain.contains("caller"), "{plain}");
    let stranger = ask(certified(&other), &address).await.expect_err("refused");
    assert!(stranger.contains("not signed by the CA"), "{stranger}");
    let alone = ask(certified(&authority), &plain_address).await.expect_err("refused");
    assert!(alone.contains("TLS settings do not match"), "{alone}");
    assert!(heard.try_recv().is_err(), "no frame came through");
}
