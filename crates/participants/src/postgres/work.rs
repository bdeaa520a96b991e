//! A branch's work, up to the open block that is to be prepared.
//!
//! `BEGIN`, the statements and what belongs behind them travel together: a probe where it must be
//! found out whether the branch wrote, else the PREPARE itself. So a plain branch votes after one
//! round trip. Should its statements turn out not to be as expected, it is rolled back before
//! anybody says no. Statements that must be parsed cost one more round trip.

mod pipelined;
mod statement;

use std::time::Instant;

use futures_util::future::{OptionFuture, join, join_all, join3};
use handfast_core::{
    vote::{Cause::Request, Proof},
    work::{Rows, Sql, Statement as Asked},
};

use self::statement::{Fetched, ParsingProgress, Room, check_count};
use super::{
    errors::{Fault, READ_ONLY},
    params::check_types,
    session::{Cleaning, Session},
    statements::{Cached, Statements},
    text,
};
use crate::{
    Branch, refusal,
    sql::{Ending, Way},
};

/// How many statements travel together. Bounds what is in flight; the driver's `join_all` keeps
/// the order of so few.
pub(super) const TOGETHER_MAX: usize = 16;
const _: () = assert!(TOGETHER_MAX <= 30);

/// Whether the branch wrote, and whether the block is still the one that we began.
pub(super) const PROBE: &str = "SELECT pg_current_xact_id_if_assigned()::text, \
                                current_setting('application_name'), \
                                EXISTS (SELECT FROM pg_foreign_table)";

/// A branch whose work is done.
pub(super) struct Worked {
    /// The rows of each statement that returns any.
    pub(super) rows: Vec<Rows>,
    /// Whether there is anything to commit.
    pub(super) wrote: Wrote,
}

/// Whether a branch wrote, and how far it is.
pub(super) enum Wrote {
    /// It only read; its block is open.
    Nothing,
    /// It wrote, or holds locks that others notice; its block is open and to be prepared.
    Something,
    /// It is to be held, and wrote; this is its proof.
    Marked(Proof),
    /// The PREPARE was sent along; this is its answer.
    Prepared(Result<(Proof, Cleaning), Fault>),
}

/// The commands that are sent together with a chunk of statements, behind it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Behind {
    Nothing,
    /// For a branch that is to be held: the constraints that would be checked at the commit, its
    /// mark, and the probe.
    Hold,
    /// The same for a branch that says it only reads: the server would refuse its mark.
    HoldReads,
    /// For a step, which has its mark already: the constraints and the probe.
    Step,
    Probe,
    Prepare,
}

/// The result of a chunk.
#[derive(Default)]
struct Ran {
    rows: Vec<Rows>,
    /// Whether rows were changed, as far as counts tell.
    changed: bool,
    probed: Option<Probed>,
    /// The proof of a held branch that left its mark.
    marked: Option<Proof>,
    prepared: Option<Result<(Proof, Cleaning), Fault>>,
}

/// What [`PROBE`] answers.
pub(super) struct Probed {
    /// The transaction's id, if it has one.
    pub(super) xid: Option<String>,
    /// The block's name.
    name: String,
    /// Whether the database has foreign tables at all.
    pub(super) foreign: bool,
}

/// The answers to a block's begin, to the statements of a chunk, and to what was sent behind them.
type Answered = (Result<(), Fault>, Vec<Result<Fetched, Fault>>, Result<Ran, Fault>);

impl Session {
    /// Does a branch's work in a new block. That stays open, unless the PREPARE could be sent
    /// along. A block that is not to be prepared is also checked as it would be at the commit.
    ///
    /// After an error nothing is prepared, unless `prepare_sent` says that this is not known.
    pub(super) async fn work(
        &mut self,
        branch: &Branch,
        sql: &Sql,
        way: Way<'_>,
    ) -> Result<Worked, Fault> {
        if sql.statements.is_empty() {
            return Err(Fault::ours(refusal::WRONG_WORK, Request, "there are no statements"));
        }
        texts(sql).try_for_each(text::check)?;
        (self.answered, self.prepare_sent, self.touched) = (false, false, false);
        if !branch.is_trial() {
            self.note_start().await?;
        }
        // A prepared branch outlives a crash by itself, and a plain read leaves nothing to prove.
        if way.is_held() && !texts(sql).all(text::is_bare_read) {
            self.refresh_witness().await?;
        }
        self.choose_watches(sql, way.prepares()).await?;
        let role = OptionFuture::from(self.claim_role_question().then(|| self.ask_role()));
        let (role, worked) = join(role, self.attempts(branch, sql, way)).await;
        let refusal = match role.map_or(Ok(true), |role| Ok(self.note_role(role?))) {
            Ok(true) => return worked,
            Ok(false) => match &worked {
                Ok(Worked { wrote: Wrote::Nothing, .. }) => return worked,
                Err(fault) if fault.state() != READ_ONLY => return worked,
                _ => Fault::read_only(),
            },
            Err(fault) => {
                self.retire();
                fault
            }
        };
        if let Ok(Worked { wrote: Wrote::Prepared(prepared), .. }) = worked {
            self.take_back(branch, prepared).await;
        }
        Err(refusal)
    }

    /// Does the work, and does it again if it may have failed because of how it was sent.
    async fn attempts(
        &mut self,
        branch: &Branch,
        sql: &Sql,
        way: Way<'_>,
    ) -> Result<Worked, Fault> {
        let timeout_ms = self.shared.statement_timeout_ms;
        let mut begin = text::begin(&branch.id, sql, timeout_ms, self.is_read_only);
        if let Ending::Step(mark) = way.ending {
            begin = format!("{begin}; {mark}");
        }
        let again = || format!("ROLLBACK; {begin}");
        let reused = texts(sql).any(|one| self.statements.knows(one));
        let mut worked = self.attempt(branch, sql, &begin, way, TOGETHER_MAX).await;
        // The schema may have changed since a statement was prepared here.
        if reused && !self.prepare_sent && worked.as_ref().is_err_and(Fault::may_be_outdated) {
            self.statements = Statements::default();
            self.client().clear_type_cache();
            worked = self.attempt(branch, sql, &again(), way, TOGETHER_MAX).await;
        }
        match worked {
            // A statement may need what an earlier one makes: try again, one after the other.
            Err(fault) if fault.is(refusal::SQL_SYNTAX) && sql.statements.len() > 1 => {
                self.attempt(branch, sql, &again(), way, 1).await
            }
            other => other,
        }
        .map_err(|fault| fault.explain_parameters(sql))
    }

    /// As [`Session::work`], with at most `together` statements under way at once.
    async fn attempt(
        &mut self,
        branch: &Branch,
        sql: &Sql,
        begin: &str,
        way: Way<'_>,
        together: usize,
    ) -> Result<Worked, Fault> {
        let output = way.output.inspect(|output| output.clear());
        let room = Room::new(output);
        let mut begin = Some(begin);
        let (mut rows, mut changed, mut probed, mut marked) = (Vec::new(), false, None, None);
        let (all, mut progress) = (&sql.statements[..], ParsingProgress::default());
        while progress.done < all.len() {
            let known = self.prepare_next(&mut begin, all, &mut progress, together).await?;
            let chunk = &all[progress.done - known.len()..progress.done];
            chunk
                .iter()
                .zip(&known)
                .try_for_each(|(ask, known)| check_types(ask, &known.parsed))?;
            let touches = |one: &str| !text::is_plain(one) || self.statements.has_effects(one);
            self.touched |= chunk.iter().any(|ask| touches(&ask.text));
            self.has_prepared &= !self.touched;
            let is_last = progress.done == all.len();
            let behind = if is_last { self.behind_last(sql, way) } else { Behind::Nothing };
            let begin = begin.take();
            let sent_at = Instant::now();
            let ran = self.run_chunk((branch, sql), begin, chunk, &known, behind, &room).await?;
            rows.extend(ran.rows);
            if let Some(prepared) = ran.prepared {
                if prepared.is_ok() && self.has_prepared && self.watches.have_held() {
                    texts(sql).for_each(|text| self.statements.note_unchanged(text, sent_at));
                }
                return Ok(Worked { rows, wrote: Wrote::Prepared(prepared) });
            }
            changed |= ran.changed;
            (probed, marked) = (ran.probed, ran.marked);
        }
        let probed = match probed {
            Some(probed) => probed,
            None if changed => return Ok(Worked { rows, wrote: Wrote::Something }),
            None => self.probe().await?,
        };
        if probed.name != branch.id.to_string() {
            return Err(Fault::renamed());
        }
        let held = way.is_held();
        let locked = self.find_locks(sql, &probed, !way.prepares()).await?;
        let wrote = match probed.xid {
            Some(xid) if held => Wrote::Marked(marked.unwrap_or_else(|| self.proof(&xid))),
            Some(_) => Wrote::Something,
            None if (locked && !held) || branch.is_trial() => Wrote::Something,
            None => Wrote::Nothing,
        };
        Ok(Worked { rows, wrote })
    }

    /// Runs the statements of a snapshot one by one, behind `first`.
    pub(super) async fn run_reads(&mut self, first: &str, sql: &Sql) -> Result<Vec<Rows>, Fault> {
        let room = Room::new(None);
        let (mut rows, mut progress) = (Vec::new(), ParsingProgress::default());
        self.batch(Some(first)).await?;
        for ask in &sql.statements {
            let known = self.prepare_next(&mut None, &sql.statements, &mut progress, 1).await?;
            check_types(ask, &known[0].parsed)?;
            self.has_prepared &= !self.statements.has_effects(&ask.text);
            rows.extend(self.run(ask, &known[0], &room).await?.1);
        }
        Ok(rows)
    }

    /// Plain statements that change rows need no probe, and most branches are of that kind. They
    /// are prepared at once, unless one of them lately did not do what was expected: to take back a
    /// prepared branch costs two syncs more than to roll back an open one.
    fn behind_last(&self, sql: &Sql, way: Way<'_>) -> Behind {
        let is_trusted = || texts(sql).all(|one| self.statements.is_trusted(one));
        match way.ending {
            _ if self.is_read_only => Behind::Probe,
            Ending::Step(_) => Behind::Step,
            Ending::Hold if texts(sql).any(sets_read_only) => Behind::HoldReads,
            Ending::Hold => Behind::Hold,
            _ if !texts(sql).all(text::is_plain) => Behind::Probe,
            _ if is_trusted() && texts(sql).any(text::changes_rows) => Behind::Prepare,
            Ending::Prepare => Behind::Nothing,
        }
    }

    /// Sends a chunk and what belongs behind it, and judges the answers. The first failure in the
    /// order of sending is the cause of those behind it.
    async fn run_chunk(
        &mut self,
        (branch, sql): (&Branch, &Sql),
        begin: Option<&str>,
        chunk: &[Asked],
        known: &[Cached],
        behind: Behind,
        room: &Room<'_>,
    ) -> Result<Ran, Fault> {
        self.prepare_sent = behind == Behind::Prepare;
        // A second attempt has to roll the first back.
        let is_usual = self.prepare_sent && begin.is_none_or(|text| text.starts_with("BEGIN"));
        let plan = || self.plan_pipeline((branch, sql), begin.is_some(), chunk, known);
        let (begun, answers, mut ran) = if let Some(planned) = is_usual.then(plan).flatten() {
            self.run_pipeline(branch, chunk, planned).await
        } else {
            // Boxed, because every branch's future would carry its state.
            let all = Box::pin(join3(
                self.batch(begin),
                join_all(chunk.iter().zip(known).map(|(ask, known)| self.run(ask, known, room))),
                self.send_behind(branch, behind),
            ));
            tokio::select! {
                biased;
                all = all => all,
                // The rest of the rows may take long to come.
                () = room.exceeded.notified() => return Err(Fault::too_large()),
            }
        };
        self.answered |= begun.is_ok();
        let mut failed = begun.err();
        for (ask, answer) in chunk.iter().zip(answers) {
            match answer {
                Ok((count, returned, returns)) => {
                    if let Some((output, returns)) = room.output.zip(returns) {
                        output.add(returns);
                    }
                    self.statements.note_run(&ask.text, false);
                    if let Ok(ran) = &mut ran {
                        ran.changed |= count > 0 && text::changes_rows(&ask.text);
                        ran.rows.extend(returned);
                    }
                }
                Err(fault) => {
                    self.statements.note_run(&ask.text, fault.state().is_empty());
                    failed = failed.or(Some(fault));
                }
            }
        }
        match failed {
            None => ran,
            Some(fault) => {
                if let Ok(Ran { prepared: Some(prepared), .. }) = ran {
                    self.take_back(branch, prepared).await;
                }
                Err(fault)
            }
        }
    }

    async fn send_behind(&self, branch: &Branch, behind: Behind) -> Result<Ran, Fault> {
        let mut ran = Ran::default();
        match behind {
            Behind::Nothing => {}
            Behind::Hold => {
                let check = self.batch(Some("SET CONSTRAINTS ALL IMMEDIATE"));
                let (checked, marked, probed) =
                    join3(check, self.mark_held(branch), self.probe()).await;
                checked?;
                (ran.marked, ran.probed) = (marked?, Some(probed?));
            }
            Behind::HoldReads => {
                self.batch(Some("SET CONSTRAINTS ALL IMMEDIATE")).await?;
                let probed = self.probe().await?;
                // The text was misread, or the branch wrote before it became read only.
                if probed.xid.is_some() {
                    ran.marked = self.mark_held(branch).await?;
                }
                ran.probed = Some(probed);
            }
            Behind::Step => {
                let check = self.batch(Some("SET CONSTRAINTS ALL IMMEDIATE"));
                let (checked, probed) = join(check, self.probe()).await;
                checked?;
                ran.probed = Some(probed?);
            }
            Behind::Probe => ran.probed = Some(self.probe().await?),
            Behind::Prepare => ran.prepared = Some(self.prepare(branch).await),
        }
        Ok(ran)
    }

    /// Makes sure that a branch is not prepared whose PREPARE was sent along with work that failed.
    /// If that cannot be known, `prepare_sent` stays.
    async fn take_back(&mut self, branch: &Branch, prepared: Result<(Proof, Cleaning), Fault>) {
        // The unread answer to its cleaning would hold up the next one.
        let is_gone = match prepared.map(drop) {
            Ok(()) => matches!(self.end_prepared("ROLLBACK", &branch.id).await, Ok(true)),
            // Skipped with the failed block, or refused; unless another session prepared it.
            Err(fault @ Fault::Refused { .. }) => fault.state() != "42710",
            Err(Fault::Broken(_)) => false,
        };
        self.prepare_sent = !is_gone;
    }

    pub(super) async fn batch(&self, text: Option<&str>) -> Result<(), Fault> {
        match text {
            Some(text) => Ok(self.client().batch_execute(text).await?),
            None => Ok(()),
        }
    }

    async fn probe(&self) -> Result<Probed, Fault> {
        let row = self.client().query_one(&self.probe, &[]).await?;
        Ok(Probed { xid: row.try_get(0)?, name: row.try_get(1)?, foreign: row.try_get(2)? })
    }
}

pub(super) fn texts(sql: &Sql) -> impl Iterator<Item = &str> {
    sql.statements.iter().map(|ask| ask.text.as_str())
}

/// Whether a text looks like one that makes its block read only.
fn sets_read_only(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    let words: Vec<&str> = lower.split(|c: char| !c.is_alphanumeric()).collect();
    let words: Vec<&str> = words.into_iter().filter(|word| !word.is_empty()).collect();
    !text::is_plain(text) && words.windows(2).any(|pair| pair == ["read", "only"])
}
