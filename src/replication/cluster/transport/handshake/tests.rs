//! Two ends that meet, one of them not what it says.

use base::{feature_level::FEATURE_LEVEL, sim::SimRng};
use tokio::io::DuplexStream;

use super::*;

/// One end: its id, cluster, secret, and whom it admits.
struct End {
    node_id: NodeId,
    cluster_id: &'static str,
    secret: &'static [u8],
    rng: SimRng,
    admission: Admission,
}

fn end(node_id: NodeId) -> End {
    let (secret, rng) = (b"secret", SimRng::new(node_id));
    End { node_id, cluster_id: "c", secret, rng, admission: Arc::new(|_| Ok(())) }
}

impl End {
    fn local(&self) -> Local<'_> {
        Local {
            identity: Identity { node_id: self.node_id, incarnation: 10, feature_level: FEATURE_LEVEL },
            life: 7,
            cluster_id: self.cluster_id.into(),
            secrets: vec![self.secret.to_vec()],
            binding: Some([1; 32]),
            rng: &self.rng,
            admission: &self.admission,
            reached_at: "here:9001",
            remote: ADDRESS,
        }
    }
}

fn not_admitted(why: String) -> Refusal {
    Refusal::new(Objection::NotAdmitted, why)
}

const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 9_001);
const WISH: Wish<'_> = Wish { peer: 2, lane: Lane::Fetch, line: 4, address: "two:9001" };

type Dialed = Result<PeerHello, Failure>;
type Answered = Result<Caller, Failure>;

async fn meet(dialer: &End, answerer: &End) -> (Dialed, Answered) {
    let (mut near, mut far) = tokio::io::duplex(256);
    let (dialer, answerer) = (dialer.local(), answerer.local());
    tokio::join!(dial(&mut near, &dialer, WISH), answer(&mut far, &answerer, ADDRESS))
}

/// Both ends know the same reason, and which of them has found it.
async fn refused(dialer: &End, answerer: &End, by_dialer: bool) -> String {
    let (why, same) = match meet(dialer, answerer).await {
        (Err(Failure::Here(_, why)), Err(Failure::There(_, same))) if by_dialer => (why, same),
        (Err(Failure::There(_, why) | Failure::NotAdmitted(_, why)), Err(Failure::Here(_, same)))
            if !by_dialer =>
        {
            (why, same)
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(why, same);
    why.why
}

#[tokio::test]
async fn members_get_to_know_each_other() {
    let (dialed, answered) = meet(&end(1), &end(2)).await;
    let expected = |node_id| PeerHello {
        reached_at: "here:9001".into(),
        node_id,
        incarnation: 10,
        life: 7,
        feature_level: FEATURE_LEVEL,
        cluster_id: "c".into(),
        address: ADDRESS,
    };
    assert_eq!(dialed.unwrap(), expected(2));
    let Caller { peer, lane, line, .. } = answered.unwrap();
    assert_eq!((peer, lane, line), (expected(1), Lane::Fetch, 4));
}

#[tokio::test]
async fn a_node_with_another_secret_is_refused_and_proves_nothing() {
    let stranger = End { secret: b"guess", ..end(1) };
    let why = refused(&stranger, &end(2), false).await;
    assert_eq!(why, "node 1 has a different cluster secret, or is not a member");
}

#[tokio::test]
async fn an_answerer_that_takes_any_proof_is_found_out() {
    let (mut near, mut far) = tokio::io::duplex(1_024);
    let impostor = async {
        receive(&mut far, Kind::Hello, None).await.unwrap();
        let hello = end(2).local().hello(1, Lane::Fetch, 4).encode().unwrap();
        far.write_all(&hello).await.unwrap();
        let proof = receive(&mut far, Kind::Proof, None).await.unwrap();
        // It has no better proof than the one it was given.
        far.write_all(&message(Kind::Proof, &proof)).await.unwrap();
        receive(&mut far, Kind::Go, None).await
    };
    let dialer = end(1);
    let dialer = dialer.local();
    let (dialed, heard) = tokio::join!(dial(&mut near, &dialer, WISH), impostor);
    assert!(matches!(dialed, Err(Failure::Here(Some(2), _))), "{dialed:?}");
    assert!(matches!(heard, Err(Failure::There(..))), "{heard:?}");
}

#[tokio::test]
async fn either_hook_can_refuse_and_is_asked_about_the_proven_only() {
    let refusing = |node_id, secret: &'static [u8]| End {
        admission: Arc::new(|peer| Err(not_admitted(format!("node {} was removed", peer.node_id)))),
        secret,
        ..end(node_id)
    };
    assert_eq!(refused(&end(1), &refusing(2, b"secret"), false).await, "node 1 was removed");
    assert_eq!(refused(&refusing(1, b"secret"), &end(2), true).await, "node 2 was removed");
    let why = refused(&end(1), &refusing(2, b"guess"), false).await;
    assert!(why.contains("a different cluster secret"), "{why}");
}

#[tokio::test]
async fn a_member_s_refusal_is_told_from_a_stranger_s() {
    let refusing = End { admission: Arc::new(|_| Err(not_admitted("you left".into()))), ..end(2) };
    let (dialed, _) = meet(&end(1), &refusing).await;
    assert!(matches!(&dialed, Err(Failure::NotAdmitted(2, why)) if why.why == "you left"), "{dialed:?}");
    // Who cannot prove to know the secret says the same in place of its proof.
    let (mut near, mut far) = tokio::io::duplex(1_024);
    let stranger = async {
        receive(&mut far, Kind::Hello, None).await.unwrap();
        let hello = end(2).local().hello(1, Lane::Fetch, 4).encode().unwrap();
        far.write_all(&hello).await.unwrap();
        receive(&mut far, Kind::Proof, None).await.unwrap();
        far.write_all(&message(Kind::Refusal, b"you left")).await.unwrap();
    };
    let dialer = end(1);
    let dialer = dialer.local();
    let (dialed, ()) = tokio::join!(dial(&mut near, &dialer, WISH), stranger);
    assert!(matches!(&dialed, Err(Failure::There(Some(2), why)) if why.why == "you left"), "{dialed:?}");
}

async fn say(stream: &mut DuplexStream, bytes: &[u8]) {
    stream.write_all(bytes).await.unwrap();
}

#[tokio::test]
async fn a_proof_that_was_overheard_opens_no_other_connection() {
    let (dialer, answerer) = (end(1), end(2));
    let (dialer, answerer) = (dialer.local(), answerer.local());
    let (hello, mut overheard) = (dialer.hello(2, Lane::Fetch, 4).encode().unwrap(), None);
    for is_replay in [false, true] {
        let (mut near, mut far) = tokio::io::duplex(1_024);
        let call = async {
            say(&mut near, &hello).await;
            let theirs = message(Kind::Hello, &receive(&mut near, Kind::Hello, None).await.unwrap());
            let prove = || dialer.key(b"secret").prove(Side::Dialer, &hello, &theirs);
            let proof = message(Kind::Proof, &overheard.get_or_insert_with(prove)[..]);
            say(&mut near, &[proof, dialer.go()].concat()).await;
        };
        let (answered, ()) = tokio::join!(answer(&mut far, &answerer, ADDRESS), call);
        assert_eq!(answered.is_err(), is_replay, "{answered:?}");
    }
}

#[tokio::test]
async fn a_node_with_a_secret_refuses_clear_text() {
    let (mut near, mut far) = tokio::io::duplex(1_024);
    let (dialer, answerer) = (end(1), end(2));
    let [dialer, answerer] = [&dialer, &answerer].map(|end| Local { binding: None, ..end.local() });
    let (dialed, _) = tokio::join!(dial(&mut near, &dialer, WISH), answer(&mut far, &answerer, ADDRESS));
    assert!(
        matches!(&dialed, Err(Failure::There(_, why)) if why.why.contains("refuse clear text")),
        "{dialed:?}"
    );
}

#[tokio::test]
async fn another_version_is_told_which_one_is_spoken_here() {
    let (mut near, mut far) = tokio::io::duplex(1_024);
    let mut hello = end(1).local().hello(2, Lane::Fetch, 4).encode().unwrap();
    hello[4] = 9;
    say(&mut near, &hello).await;
    let answerer = end(2);
    let Err(Failure::Here(_, why)) = answer(&mut far, &answerer.local(), ADDRESS).await else { panic!() };
    assert_eq!(why.why, "protocol version mismatch: expected 1, got 9");
    let Err(Failure::There(_, told)) = receive(&mut near, Kind::Hello, None).await else { panic!() };
    assert_eq!(told, why);
}

#[tokio::test]
async fn a_refusal_of_another_version_can_be_read() {
    let (mut near, mut far) = tokio::io::duplex(1_024);
    let mut refusal = message(Kind::Refusal, b"version 9 is spoken here");
    refusal[4] = 9;
    say(&mut far, &refusal).await;
    let dialer = end(1);
    let Err(Failure::There(_, why)) = dial(&mut near, &dialer.local(), WISH).await else { panic!() };
    assert_eq!(why.why, "version 9 is spoken here");
}

#[tokio::test]
async fn what_is_no_member_is_not_talked_to() {
    for bytes in [&b"GET / HTTP/1.1\r\n\r\n"[..], &message(Kind::Hello, b"short"), &message(Kind::Go, b"")] {
        let (mut near, mut far) = tokio::io::duplex(1_024);
        say(&mut near, bytes).await;
        let answerer = end(2);
        let Err(Failure::Broken(error)) = answer(&mut far, &answerer.local(), ADDRESS).await else {
            panic!()
        };
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        drop(far);
        assert_eq!(near.read(&mut [0]).await.unwrap(), 0, "nothing was said");
    }
}

#[test]
fn without_a_secret_only_this_machine_is_talked_to() {
    let (none, some) = (ClusterSecrets::new([b""]), ClusterSecrets::new([b"s"]));
    for here in ["127.0.0.1", "127.8.8.8", "::1", "::ffff:127.0.0.1"] {
        may_talk(&none, here.parse().unwrap()).unwrap();
    }
    for there in ["10.0.0.1", "192.0.2.7", "::", "0.0.0.0", "2001:db8::1", "::ffff:10.0.0.1"] {
        let why = may_talk(&none, there.parse().unwrap()).unwrap_err();
        let why = why.why;
        assert!(why.contains(there.trim_start_matches("::ffff:")) && why.contains("secret"), "{why}");
        may_talk(&some, there.parse().unwrap()).unwrap();
    }
}
