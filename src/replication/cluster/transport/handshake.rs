//! The conversation that a connection begins with.
//!
//! ```text
//!  dialer                                   answerer
//!    │ hello ─────────────────────────────────► │   version, ids, cluster, wanted id
//!    │ ◄───────────────────────────────── hello │   the same, from the other end
//!    │ proof ─────────────────────────────────► │   the dialer is proven
//!    │ ◄───────────────────────────────── proof │   the answerer is proven: then the dialer's hook is asked
//!    │ go ────────────────────────────────────► │   the answerer's hook is asked
//!    │ ◄──────────────────────────────────── go │
//!    │ requests ──────────────────────────────► │
//! ```
//!
//! Either end may send a refusal in place of its next message. Nothing is requested before the answerer's go, so a dialer
//! that was refused knows that nothing it had to say was seen; and one that was refused in place of that go knows that a
//! member has refused it.
//!
//! The conversation runs inside TLS unless there is no secret. The dialer proves its own secret; the answerer
//! accepts any of its secrets and answers with the same one.
//!
//! Each go carries where its sender is reached: a member that has moved is found again by those whom it can still find.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use base::{
    env::{Lane, Rng},
    tls::ClusterSecrets,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use types::NodeId;

use super::{
    Identity,
    hello::{BODY_BYTES_MAX, HEADER_BYTES, Header, Hello, Kind, VERSION, message, object, text},
    refusal::{Objection, Refusal},
    secret::{Secret, Side},
};

/// Who is at the other end of a connection: what it said, and has proven to know the cluster's secret by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerHello {
    /// Its id.
    pub node_id: NodeId,
    /// Which life of a node with this id it is.
    pub incarnation: u64,
    /// Which process it is, of those on the same directory or on copies of it.
    pub life: u64,
    /// Newest formats that it can read.
    pub feature_level: u32,
    /// The cluster it belongs to; empty if it belongs to none yet.
    pub cluster_id: String,
    /// The other end of the socket. A peer that has connected itself has a port of its system's choice here.
    pub address: SocketAddr,
    /// Where it is reached, `HOST:PORT`, by its own word; empty where it did not say.
    pub reached_at: String,
}

/// Says of a proven peer whether this node will talk to it, and if not, why: the peer is told.
pub type Admission = Arc<dyn Fn(&PeerHello) -> Result<(), Refusal> + Send + Sync>;

/// Who one is, at one end of one connection.
pub(super) struct Local<'a> {
    pub identity: Identity,
    pub life: u64,
    pub cluster_id: String,
    /// The accepted secrets, this node's own first; never empty.
    pub secrets: Vec<Vec<u8>>,
    /// The TLS session's channel binding; none in clear text.
    pub binding: Option<[u8; 32]>,
    pub rng: &'a dyn Rng,
    pub admission: &'a Admission,
    /// Where others reach this node, `HOST:PORT`.
    pub reached_at: &'a str,
    /// The other end of the socket.
    pub remote: SocketAddr,
}

/// What a dialer wants.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wish<'a> {
    pub peer: NodeId,
    pub lane: Lane,
    pub line: u32,
    /// The address that was dialed, for messages.
    pub address: &'a str,
}

/// A proven dialer and what it wants.
#[cfg_attr(test, derive(Debug))]
pub(super) struct Caller {
    pub peer: PeerHello,
    pub lane: Lane,
    pub line: u32,
    /// The secret that it has proven.
    pub secret: Vec<u8>,
}

/// Why there is no connection.
#[derive(Debug)]
pub(super) enum Failure {
    /// Refused here, the peer was told. Who it said it was, if it came so far.
    Here(Option<NodeId>, Refusal),
    /// Refused there.
    There(Option<NodeId>, Refusal),
    /// Refused there by whoever has proven to know the cluster's secret: by a member.
    NotAdmitted(NodeId, Refusal),
    /// The connection broke, or no member is at its other end.
    Broken(io::Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Broken(error)
    }
}

/// Whether a node talks to this address at all.
///
/// # Errors
/// The reason not to.
pub(super) fn may_talk(secrets: &ClusterSecrets, address: IpAddr) -> Result<(), Refusal> {
    if !secrets.is_empty() || address.to_canonical().is_loopback() {
        return Ok(());
    }
    let why = format!("without a cluster secret, members must be on the same machine, and {address} is not");
    Err(Refusal::new(Objection::Secret, why))
}

/// Introduces this node to whom it has connected to.
pub(super) async fn dial<S>(stream: &mut S, local: &Local<'_>, wish: Wish<'_>) -> Result<PeerHello, Failure>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mine = local.hello(wish.peer, wish.lane, wish.line);
    let my_message = local.encode(&mine)?;
    send(stream, &my_message).await?;
    let body = receive(stream, Kind::Hello, None).await?;
    let theirs = decode(&body)?;
    let them = Some(theirs.node_id);
    local.check(stream, them, object(&mine, &theirs, wish.address)).await?;
    let secret = local.key(local.own_secret());
    let their_message = message(Kind::Hello, &body);
    let proof = secret.prove(Side::Dialer, &my_message, &their_message);
    send(stream, &message(Kind::Proof, &proof)).await?;
    let proof = receive(stream, Kind::Proof, them).await?;
    let fits = secret.is_proof(&proof, Side::Answerer, &my_message, &their_message);
    if !fits {
        return Err(refuse(stream, them, unproven(theirs.node_id)).await);
    }
    let peer = local.peer(&theirs);
    local.check(stream, them, (local.admission)(&peer)).await?;
    send(stream, &local.go()).await?;
    match receive(stream, Kind::Go, them).await {
        Ok(reached_at) => Ok(PeerHello { reached_at: text(&reached_at), ..peer }),
        Err(Failure::There(_, why)) => Err(Failure::NotAdmitted(peer.node_id, why)),
        Err(failure) => Err(failure),
    }
}

/// Hears whoever has connected, and says which lane and line it wants. `here` is this end of the socket.
pub(super) async fn answer<S>(stream: &mut S, local: &Local<'_>, here: SocketAddr) -> Result<Caller, Failure>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let body = receive(stream, Kind::Hello, None).await?;
    let theirs = decode(&body)?;
    let them = Some(theirs.node_id);
    let mine = local.hello(theirs.node_id, theirs.lane, theirs.line);
    local.check(stream, them, object(&theirs, &mine, &here.to_string())).await?;
    local.check(stream, them, local.allows_channel(&theirs)).await?;
    let (my_message, their_message) = (local.encode(&mine)?, message(Kind::Hello, &body));
    send(stream, &my_message).await?;
    let proof = receive(stream, Kind::Proof, them).await?;
    let fits =
        |secret: &&Vec<u8>| local.key(secret).is_proof(&proof, Side::Dialer, &their_message, &my_message);
    let Some(secret) = local.secrets.iter().find(fits).cloned() else {
        return Err(refuse(stream, them, unproven(theirs.node_id)).await);
    };
    let proof = local.key(&secret).prove(Side::Answerer, &their_message, &my_message);
    send(stream, &message(Kind::Proof, &proof)).await?;
    let reached_at = receive(stream, Kind::Go, them).await?;
    let peer = PeerHello { reached_at: text(&reached_at), ..local.peer(&theirs) };
    local.check(stream, them, (local.admission)(&peer)).await?;
    send(stream, &local.go()).await?;
    Ok(Caller { peer, lane: theirs.lane, line: theirs.line, secret })
}

impl Local<'_> {
    /// Empty without a secret.
    pub fn own_secret(&self) -> &[u8] {
        &self.secrets[0]
    }

    fn has_secret(&self) -> bool {
        !self.own_secret().is_empty()
    }

    fn key(&self, secret: &[u8]) -> Secret {
        Secret::new(Some(secret)).bound_to(self.binding)
    }

    /// Refuses a dialer that has come in clear text although there is a secret.
    fn allows_channel(&self, theirs: &Hello) -> Result<(), Refusal> {
        if self.binding.is_some() || !self.has_secret() {
            return Ok(());
        }
        let (me, them) = (self.identity.node_id, theirs.node_id);
        let why = format!("nodes {me} and {them} refuse clear text, but something between them breaks TLS");
        Err(Refusal::new(Objection::Secret, why))
    }

    fn hello(&self, wanted: NodeId, lane: Lane, line: u32) -> Hello {
        let mut nonce = [0; 32];
        for word in nonce.chunks_exact_mut(8) {
            word.copy_from_slice(&self.rng.next_u64().to_le_bytes());
        }
        let Identity { node_id, incarnation, feature_level } = self.identity;
        let (has_secret, cluster_id, life) = (self.has_secret(), self.cluster_id.clone(), self.life);
        Hello { nonce, node_id, wanted, incarnation, life, feature_level, lane, line, has_secret, cluster_id }
    }

    fn encode(&self, hello: &Hello) -> Result<Vec<u8>, Failure> {
        let why = || format!("invalid cluster id {:?}", self.cluster_id);
        hello.encode().ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, why()).into())
    }

    fn go(&self) -> Vec<u8> {
        // No name of a host comes near the bound.
        message(
            Kind::Go,
            self.reached_at.as_bytes().get(..BODY_BYTES_MAX).unwrap_or(self.reached_at.as_bytes()),
        )
    }

    fn peer(&self, theirs: &Hello) -> PeerHello {
        PeerHello {
            node_id: theirs.node_id,
            incarnation: theirs.incarnation,
            life: theirs.life,
            feature_level: theirs.feature_level,
            cluster_id: theirs.cluster_id.clone(),
            address: self.remote,
            reached_at: String::new(),
        }
    }

    /// Tells the peer if it is refused.
    async fn check<S>(
        &self,
        stream: &mut S,
        them: Option<NodeId>,
        judged: Result<(), Refusal>,
    ) -> Result<(), Failure>
    where
        S: AsyncWrite + Unpin,
    {
        match judged {
            Ok(()) => Ok(()),
            Err(why) => Err(refuse(stream, them, why).await),
        }
    }
}

fn unproven(node_id: NodeId) -> Refusal {
    Refusal::new(
        Objection::Secret,
        format!("node {node_id} has a different cluster secret, or is not a member"),
    )
}

fn decode(body: &[u8]) -> Result<Hello, Failure> {
    Hello::decode(body).ok_or_else(|| no_member("malformed handshake").into())
}

fn no_member(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the peer is not a ledger node: {why}"))
}

/// Tells the peer why it is refused, if it still listens.
pub(super) async fn refuse<S>(stream: &mut S, them: Option<NodeId>, why: Refusal) -> Failure
where
    S: AsyncWrite + Unpin,
{
    let _ = send(stream, &message(Kind::Refusal, &why.encode())).await;
    let _ = stream.shutdown().await;
    Failure::Here(them, why)
}

/// The body of the next message, which has to be of this kind.
async fn receive<S>(stream: &mut S, expected: Kind, them: Option<NodeId>) -> Result<Vec<u8>, Failure>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut header = [0; HEADER_BYTES];
    read_exact(stream, &mut header).await?;
    let Some(header) = Header::decode(header) else {
        return Err(no_member("unknown protocol").into());
    };
    if header.version != VERSION && header.kind != Kind::Refusal as u8 {
        let why = format!("protocol version mismatch: expected {VERSION}, got {}", header.version);
        return Err(refuse(stream, them, Refusal::new(Objection::Version, why)).await);
    }
    let mut body = vec![0; header.length];
    read_exact(stream, &mut body).await?;
    if header.kind == Kind::Refusal as u8 {
        Err(Failure::There(them, Refusal::decode(&body)))
    } else if header.kind == expected as u8 {
        Ok(body)
    } else {
        Err(no_member("unexpected handshake message").into())
    }
}

async fn send<S: AsyncWrite + Unpin>(stream: &mut S, message: &[u8]) -> io::Result<()> {
    stream.write_all(message).await?;
    stream.flush().await
}

async fn read_exact<S>(stream: &mut S, to: &mut [u8]) -> io::Result<()>
where
    S: AsyncRead + Unpin,
{
    match stream.read_exact(to).await {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            Err(io::Error::new(error.kind(), "the connection was closed during the handshake"))
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests;
