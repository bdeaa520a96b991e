//! Turns of nodes, and what follows from them.

use std::rc::Rc;

use handfast_core::{
    id::{RequestId, RunId},
    protocol::{self, Content},
    shard::{self, Inquired},
    transaction::{AckWhen, Answer, Input},
    vote::{Ack, Proof, Reply, Vote},
};

use super::{
    Branch, Call, Cast, Death, Message, Packet, Place, State, World, commits,
    node::{Event, Out},
    request::{Asker, asker, request},
    text, transaction_of,
};
use crate::{coverage::Goal, mutants::Outside};

impl World {
    /// One turn of the coordinator of a branch.
    pub(super) fn coordinate(&mut self, branch: Branch, input: Input, death: Option<Death>) {
        let event = Event::Transaction(branch.transaction(), input);
        self.turn(Place::Coordinator(branch.coordinator), event, death);
    }

    /// One turn of a node.
    pub(super) fn turn(&mut self, place: Place, event: Event, death: Option<Death>) {
        let setup = Rc::clone(&self.setup);
        let at = self.index(place).expect("databases take no turns");
        let out: Rc<[Out]> = match self.memo.clone() {
            Some(memo) => {
                let (after, out) = memo.borrow_mut().turn(&setup, &self.nodes[at], event, death);
                self.nodes[at] = after;
                out
            }
            None => Rc::make_mut(&mut self.nodes[at]).turn(&setup, event, death).into(),
        };
        out.iter().for_each(|out| self.release(out));
        self.coverage.reach_if(death.is_some(), Goal::Torn);
        while let Some((run, committed)) = self.new_decision(at) {
            self.facts_mut(transaction_of(run)).decided = Some((run, committed));
        }
    }

    fn release(&mut self, out: &Out) {
        match out {
            Out::Send(packet) => {
                if let Message::Peer(from, _, message) = &**packet {
                    self.overhear(*from, message);
                }
                self.send_packet(Rc::clone(packet));
            }
            Out::Reply(transaction, request, answer) => self.hear(*transaction, *request, answer),
            Out::Again(run, next) => {
                self.coverage.reach(Goal::RunAgain);
                let facts = self.facts_mut(transaction_of(*run));
                facts.runs.push(*next);
                if facts.asked.contains(run) {
                    facts.asked.push(*next);
                }
                self.watch(*next);
            }
            Out::Read(branch, values) => {
                self.facts_mut(branch.transaction()).reads.insert((*branch, values.clone()));
            }
            Out::Broken(transaction, violation) => {
                self.facts_mut(*transaction).broken = Some(violation.clone());
            }
        }
    }

    /// Notes what leaders propose.
    fn overhear(&mut self, from: Place, message: &protocol::Message) {
        let run = message.protocol.run;
        if let Content::Accept { proposal, .. } = message.content
            && !self.facts[transaction_of(run)].proposed.contains(&(run, proposal))
        {
            self.facts_mut(transaction_of(run)).proposed.insert((run, proposal));
        }
        let leads = matches!(
            message.content,
            Content::Claim { .. } | Content::PreCommit { .. } | Content::Asked { leads: true, .. }
        );
        self.coverage.reach_if(leads && matches!(from, Place::Shard(_)), Goal::TakenOver);
    }

    /// A durable decision of a node that is not noted yet.
    fn new_decision(&self, node: usize) -> Option<(RunId, bool)> {
        let known = self.nodes[node].transactions.all_durable();
        let known = known.filter_map(|(_, saved)| saved.known.as_ref());
        let mut decided = known.filter_map(|known| Some((known.run, commits(known)?)));
        decided.find(|(run, _)| self.facts[transaction_of(*run)].decided.is_none())
    }

    /// A caller, an operator or a shard is answered.
    fn hear(&mut self, transaction: usize, request: RequestId, answer: &Answer) {
        let (asker, branch) = asker(request);
        let waits = self.setup.transactions[transaction].ack == AckWhen::Applied;
        let facts = self.facts_mut(transaction);
        let inquired = match answer {
            Answer::InquiryCommit => Some(Inquired::Commit),
            Answer::InquiryAbort => Some(Inquired::Abort),
            Answer::InquiryPending => Some(Inquired::Pending),
            _ => None,
        };
        match answer {
            Answer::Committed => {
                facts.told.committed = true;
                facts.told.applied |= waits && asker == Asker::Caller;
            }
            Answer::Aborted(_) => facts.told.aborted = true,
            Answer::Mixed => facts.told.mixed = true,
            Answer::InquiryAbort if !facts.abort_answered.contains(&branch.run) => {
                facts.abort_answered.push(branch.run);
            }
            _ => {}
        }
        if let Some(answer) = inquired {
            self.send(Message::Answer(branch, answer));
        }
        self.cover_answer(answer);
    }

    pub(super) fn send(&mut self, message: Message) {
        self.send_packet(Rc::new(message));
    }

    fn send_packet(&mut self, packet: Packet) {
        // A repeated call adds nothing while the first is under way. Copies are a separate fault.
        let is_equal = |other: &Packet| Rc::ptr_eq(other, &packet) || *other == packet;
        if !self.setup.prunes || !self.network.iter().any(is_equal) {
            self.network.push(packet);
        }
    }
}

/// Messages arrive.
impl World {
    pub(super) fn deliver(&mut self, packet: &Packet, cast: Cast, death: Option<Death>) {
        match &**packet {
            Message::Call(branch, call) => match self.setup.branch(*branch).at {
                Place::Database(_) => self.call_database(*branch, *call, cast),
                shard => self.call_shard(shard, *branch, *call, death),
            },
            Message::Vote(branch, vote) => self.voted(*branch, vote.clone(), death),
            Message::Reply(branch, reply) => self.answered(*branch, reply.clone(), death),
            Message::Ack(branch, ack) => self.acked(*branch, ack.clone(), death),
            Message::Ask(branch) => {
                self.coverage.reach(Goal::AskedBack);
                let facts = self.facts_mut(branch.transaction());
                let committed = *facts.local.get_or_insert(false);
                self.send(Message::AskedBack(*branch, committed));
            }
            Message::AskedBack(branch, committed) => {
                let reply = match committed {
                    true => Reply::Done(Proof::default()),
                    false => Reply::Refused(text::refusal()),
                };
                self.coordinate(*branch, Input::AskedBack { run: branch.run, reply }, death);
            }
            Message::Inquiry(branch) => {
                let (request, run) = (request(Asker::Shard, *branch), branch.run);
                self.coordinate(*branch, Input::Inquired { request, run }, death);
            }
            Message::Answer(branch, answer) => self.inquired(*branch, *answer, death),
            Message::Peer(_, to, message) => {
                self.turn(*to, Event::received(*to, message.clone()), death);
            }
        }
    }

    pub(super) fn voted(&mut self, branch: Branch, vote: Vote, death: Option<Death>) {
        let input = Input::Voted { run: branch.run, branch: branch.index, vote, tried: None };
        self.coordinate(branch, input, death);
    }

    pub(super) fn answered(&mut self, branch: Branch, reply: Reply, death: Option<Death>) {
        let input = Input::Answered { run: branch.run, branch: branch.index, reply, took_ms: 0 };
        self.coordinate(branch, input, death);
    }

    pub(super) fn acked(&mut self, branch: Branch, ack: Ack, death: Option<Death>) {
        let input = Input::Acked { run: branch.run, branch: branch.index, ack, took_ms: 0 };
        self.coordinate(branch, input, death);
    }

    /// A shard gets the answer to an inquiry, or none.
    pub(super) fn inquired(&mut self, branch: Branch, answer: Inquired, death: Option<Death>) {
        let input = shard::Input::Answered { branch: self.setup.id(branch), answer };
        self.turn(self.setup.branch(branch).at, Event::Shard(input), death);
    }

    fn call_shard(&mut self, shard: Place, branch: Branch, call: Call, death: Option<Death>) {
        let (id, setup) = (self.setup.id(branch), &self.setup);
        let is_orphan = matches!(call, Call::Orphan { .. });
        let request = if is_orphan { RequestId(0) } else { request(Asker::Coordinator, branch) };
        let input = match call {
            Call::Prepare { .. } => shard::Input::Prepare {
                request,
                branch: id,
                ops: setup.branch(branch).ops(),
                lock_wait_ms: 1_000,
                protocol: setup.protocol(branch.coordinator, branch.run),
            },
            Call::Commit { .. } | Call::Orphan { committed: true } => {
                shard::Input::Commit { request, branch: id }
            }
            Call::Abort | Call::Orphan { committed: false } => {
                shard::Input::Abort { request, branch: id }
            }
            Call::Do | Call::Undo | Call::Take => unreachable!("shards do no steps"),
        };
        self.coverage.reach_if(is_orphan, Goal::OrphanFinished);
        self.turn(shard, Event::Shard(input), death);
    }

    fn call_database(&mut self, branch: Branch, call: Call, cast: Cast) {
        let fences = self.setup.fences && !self.setup.is_wrong(Outside::NoFence);
        if self.setup.is_wrong(Outside::AnyRunCommits) && matches!(call, Call::Commit { .. }) {
            for run in self.facts[branch.transaction()].runs.clone() {
                self.end(Branch { run, ..branch }, State::Committed);
            }
        }
        let mut answer = None;
        self.at_database(branch, |database| {
            let acked = |is_as_told| match is_as_told {
                true => Message::Ack(branch, Ack::Finished),
                false => Message::Ack(branch, Ack::Heuristic(String::new())),
            };
            answer = Some(match call {
                Call::Prepare { one_phase } => {
                    let vote = match database.prepare(branch, cast, one_phase) {
                        State::ReadOnly => Vote::ReadOnly,
                        state if state.is_waiting() || state == State::Committed => {
                            Vote::Yes(Proof::default())
                        }
                        _ => Vote::No(text::refusal()),
                    };
                    Message::Vote(branch, vote)
                }
                Call::Commit { .. } => {
                    acked(database.end(branch, State::Committed, true).outcome() == Some(true))
                }
                Call::Abort => {
                    acked(database.end(branch, State::RolledBack, fences).outcome() != Some(true))
                }
                Call::Do => {
                    let reply = match database.act(branch, cast) {
                        State::Done => Reply::Done(Proof::default()),
                        _ => Reply::Refused(text::refusal()),
                    };
                    Message::Reply(branch, reply)
                }
                Call::Undo => {
                    database.undo(branch, fences);
                    acked(true)
                }
                Call::Take => {
                    database.act(branch, Cast::Yes);
                    acked(true)
                }
                Call::Orphan { committed } => {
                    let end = if committed { State::Committed } else { State::RolledBack };
                    database.end(branch, end, false);
                    return;
                }
            });
        });
        match answer {
            Some(message) => self.send(message),
            None => self.coverage.reach(Goal::OrphanFinished),
        }
    }
}
