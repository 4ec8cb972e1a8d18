//! openraft's network interface on the simulated network. It has two modes: unary calls, which may be reordered and
//! duplicated, and one ordered, pipelined stream of appends, as in the product.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{AsyncRuntime as _, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use strongroom_replication::disk_loss::terms::move_to_term;
use strongroom_replication::types::{Member, Snapshot, Vote};
use strongroom_store::snapshot::SnapshotFile;
use strongroom_values::ids::NodeId;

use crate::host::Life;
use crate::runtime::SimRuntime;
use crate::transfer;
use crate::types::{Raft, Simulated};
use crate::world::World;

/// Frames of a stream under way at once.
const UNDER_WAY_MAX: usize = 16;
/// Until a stream that brings nothing any more is given up.
const KEEPALIVE: Duration = Duration::from_secs(1);
/// Until a snapshot that brings nothing any more is given up.
const SNAPSHOT_PATIENCE: Duration = Duration::from_secs(3);

type Rpc<T> = Result<T, RPCError<Simulated>>;

/// Makes a [`Wire`] for every member, for one life of a node.
pub struct Wires {
    life: Arc<Life>,
}

impl Wires {
    pub fn new(life: Arc<Life>) -> Self {
        Self { life }
    }
}

impl RaftNetworkFactory<Simulated> for Wires {
    type Network = Wire;

    async fn new_client(&mut self, target: NodeId, _node: &Member) -> Wire {
        Wire { life: self.life.clone(), to: target }
    }
}

/// The way to one member.
pub struct Wire {
    life: Arc<Life>,
    to: NodeId,
}

fn unreachable(why: impl ToString) -> RPCError<Simulated> {
    Unreachable::from_string(why.to_string()).into()
}

impl Wire {
    async fn ask<T, E, F, Fut>(&self, limit: Duration, what: &'static str, work: F) -> Rpc<T>
    where
        T: Send + 'static,
        E: ToString + Send + 'static,
        F: Fn(Raft) -> Fut + Send + 'static,
        Fut: Future<Output = Result<T, E>> + Send,
    {
        let call = self.life.world.call(&self.life, self.to, what, work);
        match SimRuntime::timeout(limit, call).await {
            Ok(Ok(answer)) => answer.map_err(unreachable),
            Ok(Err(refused)) => Err(unreachable(format!("{refused:?}"))),
            Err(_) => Err(unreachable("no answer")),
        }
    }

    /// Only leaders append.
    fn note_leader(&self, vote: &Vote) {
        self.life.world.ledger().leads(vote.leader_id.term, vote.leader_id.voted_for);
    }

    async fn stream<'s, S>(&'s self, mut requests: S) -> Rpc<BoxStream<'s, Rpc<AppendResult<Simulated>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Simulated>> + OptionalSend + Unpin + 'static,
    {
        let Some(first) = requests.next().await else { return Ok(Box::pin(stream::empty())) };
        let term = first.vote.leader_id.term;
        self.note_leader(&first.vote);
        let (life, to) = (self.life.clone(), self.to);
        let (world, from) = (life.world.clone(), life.host.id);
        let target = world.life_of(to).filter(|_| world.leg(from, to).is_some() && life.is_on());
        let target = target.ok_or_else(|| unreachable("no connection"))?;
        let raft = target.raft().ok_or_else(|| unreachable("it is not up"))?;
        let broken = Arc::new(AtomicBool::new(false));
        let frames = {
            let (world, broken) = (world.clone(), broken.clone());
            let frames = stream::iter([first]).chain(requests).map(move |request| {
                let leg = world.leg(from, to).filter(|_| life.is_on());
                world.event(|| format!("{from} -> {to} frame {leg:?}"));
                arrive(leg, request)
            });
            let (world, life) = (self.life.world.clone(), target.clone());
            let frames = frames.buffered(UNDER_WAY_MAX);
            let frames =
                frames.map(move |frame| frame.and_then(|request| life.admit(request, world.known(from, to))));
            frames.take_while(move |frame| {
                broken.fetch_or(frame.is_none(), Ordering::Relaxed);
                std::future::ready(frame.is_some())
            })
        };
        let answers = raft.stream_append(frames.filter_map(std::future::ready)).map(move |answer| {
            let leg = world.leg(to, from).filter(|_| target.is_on());
            arrive(leg, answer)
        });
        let world = self.life.world.clone();
        let answers = answers.buffered(UNDER_WAY_MAX).map(move |answer| match answer {
            Some(Ok(answer)) => {
                if let Ok(matched) = &answer {
                    world.acknowledges(from, to, term, *matched);
                }
                Ok(without_hint(answer))
            }
            Some(Err(fatal)) => Err(unreachable(fatal)),
            None => Err(unreachable("the stream is broken")),
        });
        // It ends without an answer to what was lost on the way there.
        let end = stream::once(async move { broken.load(Ordering::Relaxed) });
        let end =
            end.filter_map(|broken| std::future::ready(broken.then(|| Err(unreachable("it is broken")))));
        Ok(Box::pin(answers.chain(end)))
    }
}

/// The product's messages carry no hint with a conflict.
fn without_hint(answer: AppendResult<Simulated>) -> AppendResult<Simulated> {
    answer.map_err(|error| StreamAppendError::from(error).into())
}

/// As in `replication::disk_loss::terms`, but with a clock that is scaled to the speed of the simulation.
async fn take_new_term(life: &Life, raft: &Raft) -> bool {
    let is_due = life.begins_new_term();
    if is_due {
        let term = u64::try_from(World::elapsed().as_millis()).expect("no run takes that long");
        drop(move_to_term(raft, term).await);
    }
    is_due
}

/// What is sent, once it has come; after a while, nothing, if it never does.
async fn arrive<T>(leg: Option<Duration>, sent: T) -> Option<T> {
    SimRuntime::sleep(leg.unwrap_or(KEEPALIVE)).await;
    leg.map(|_| sent)
}

impl RaftNetworkV2<Simulated> for Wire {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Simulated>,
        option: RPCOption,
    ) -> Rpc<AppendResult<Simulated>> {
        self.note_leader(&request.vote);
        let (world, to, from) = (self.life.world.clone(), self.to, self.life.host.id);
        let term = request.vote.leader_id.term;
        let answer = self
            .ask(option.hard_ttl(), "append", move |raft| {
                let (request, world) = (request.clone(), world.clone());
                async move {
                    let life = world.life_of(to).ok_or("it has crashed")?;
                    let Some(request) = life.admit(request, world.known(from, to)) else {
                        return Err("it is in doubt".to_owned());
                    };
                    raft.append_entries(request).await.map_err(|error| error.to_string())
                }
            })
            .await?;
        if let Ok(matched) = &answer {
            self.life.world.acknowledges(from, to, term, *matched);
        }
        Ok(without_hint(answer))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<Simulated>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Simulated>> + OptionalSend + Unpin + 'static,
    {
        if self.life.world.streams {
            Box::pin(self.stream(requests))
        } else {
            stream_append_sequential(self, requests, option)
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Simulated>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Simulated>> {
        let (vote, world, to) = (request.vote, self.life.world.clone(), self.to);
        if let Some(raft) = self.life.raft()
            && take_new_term(&self.life, &raft).await
        {
            return Err(unreachable("it stands again, in a new term"));
        }
        let answer = self
            .ask(option.hard_ttl(), "vote", move |raft| {
                let (request, world) = (request.clone(), world.clone());
                async move {
                    let life = world.life_of(to).ok_or("it has crashed")?;
                    if !life.may_vote_for(&request) {
                        return Err("it is in doubt".to_owned());
                    }
                    take_new_term(&life, &raft).await;
                    raft.vote(request).await.map_err(|error| error.to_string())
                }
            })
            .await?;
        if answer.vote_granted {
            self.life.world.ledger().votes(self.to, &vote);
        }
        Ok(answer)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Simulated>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Simulated>> {
        let (world, to) = (self.life.world.clone(), self.to);
        self.ask(option.hard_ttl(), "pre-vote", move |raft| {
            let (request, votes) = (request.clone(), world.votes(to, &request));
            async move {
                if !votes {
                    return Err("it is in doubt".to_owned());
                }
                raft.pre_vote(request).await.map_err(|error| error.to_string())
            }
        })
        .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Simulated>, StreamingError<Simulated>> {
        let sent = transfer::Sent::read(&self.life.world, &snapshot).map_err(unreachable)?;
        let (world, to) = (self.life.world.clone(), self.to);
        let sent = self.ask(SNAPSHOT_PATIENCE, "snapshot", move |raft| {
            let (world, sent) = (world.clone(), sent.clone());
            async move { transfer::receive(&world, to, &raft, vote, sent).await }
        });
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            answer = sent => Ok(answer?),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Simulated>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<Simulated>> {
        self.life.world.count("leaderships handed over");
        let (world, to) = (self.life.world.clone(), self.to);
        self.ask(option.hard_ttl(), "transfer", move |raft| {
            let votes = world.life_of(to).is_some_and(|life| life.voting_state().votes());
            let request = request.clone();
            async move {
                if !votes {
                    return Err("it is in doubt".to_owned());
                }
                raft.handle_transfer_leader(request).await.map_err(|error| error.to_string())
            }
        })
        .await
    }
}
