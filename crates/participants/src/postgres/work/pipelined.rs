//! The usual branch as one [pipeline](crate::postgres::pipeline): statements that return nothing,
//! the mark, and the PREPARE. The server skips the PREPARE after any error.

use std::pin::pin;

use handfast_core::work::{Sql, Statement as Asked};

use super::{Answered, Ran, check_count};
use crate::{
    Branch,
    postgres::{
        errors::Fault,
        marker,
        params::Bound,
        pipeline::{Pipeline, PipelinePlace, texts},
        session::{Session, while_cleaning},
        statements::Cached,
        text,
    },
};

/// A pipeline, and the places of its commands.
pub(super) struct Planned {
    pipeline: Pipeline,
    begin: Option<PipelinePlace>,
    statements: Vec<PipelinePlace>,
    prepare: PipelinePlace,
}

impl Session {
    /// `None` if the chunk needs requests of the driver, which also explain a value that is wrong.
    pub(super) fn plan_pipeline(
        &self,
        (branch, sql): (&Branch, &Sql),
        begins: bool,
        chunk: &[Asked],
        known: &[Cached],
    ) -> Option<Planned> {
        let fits = |(ask, known): (&Asked, &Cached)| {
            let Cached { parsed, is_doubtful, .. } = known;
            let is_complete = ask.params.len() == parsed.params().len();
            // A SELECT may return rows without columns.
            let has_rows = !text::changes_rows(&ask.text) || !parsed.columns().is_empty();
            is_complete && !is_doubtful && !ask.returns && !has_rows
        };
        if !self.has_prepared || !self.takes_pipelines || !chunk.iter().zip(known).all(fits) {
            return None;
        }
        let (mut pipeline, id, mut begin) = (Pipeline::new(), branch.id.to_string(), None);
        if begins {
            match sql.isolation {
                None => pipeline.execute("handfast_begin", texts(&[]))?,
                Some(_) => pipeline.text(&text::bare_begin(sql, false))?,
            };
            let [(_, statement_ms), (_, lock_ms)] =
                text::limits_ms(sql, self.shared.statement_timeout_ms);
            // Few branches have one, and each would pay for it in `handfast_limit`.
            if let Some(ms) = lock_ms {
                pipeline.text(&format!("SET LOCAL lock_timeout = {ms}"))?;
            }
            let statement_ms = statement_ms?.to_string();
            begin = Some(pipeline.execute("handfast_limit", texts(&[&id, &statement_ms]))?);
        }
        let statements = chunk.iter().zip(known).map(|(ask, known)| {
            let values = ask.params.iter().map(Bound).zip(known.parsed.params());
            pipeline.execute(known.name.as_deref()?, values)
        });
        let statements = statements.collect::<Option<_>>()?;
        pipeline.query(&self.watches.mark_name(), &[&id, &marker::gid(branch)])?;
        self.watches.further_names().try_for_each(|name| pipeline.query(&name, &[]).map(drop))?;
        // The server's views show only the last command.
        let note = if self.watches.are_chosen() { "/* after handfast_watch */ " } else { "" };
        let prepare = pipeline.text(&format!("{note}PREPARE TRANSACTION '{id}'"))?;
        Some(Planned { pipeline, begin, statements, prepare })
    }

    pub(super) async fn run_pipeline(
        &self,
        branch: &Branch,
        chunk: &[Asked],
        Planned { pipeline, begin, statements, prepare }: Planned,
    ) -> Answered {
        let sent = self.pipelines().run(self.client(), pipeline);
        let (mut answers, cleaning) = match self.watches.are_chosen() {
            true => (sent.await, None),
            false => {
                let (answers, cleaning) = self.with_cleaning(pin!(sent)).await;
                (answers, Some(cleaning))
            }
        };
        let has_begun = begin.is_none_or(|begin| answers.count(begin).is_some());
        let counts = chunk.iter().zip(statements.into_iter().map_while(|it| answers.count(it)));
        let fetched =
            counts.map(|(ask, count)| check_count(ask, count).map(|()| (count, None, None)));
        let (mut begun, mut fetched) = (Ok(()), Vec::from_iter(fetched));
        let prepared = match (answers.error.take(), answers.count(prepare)) {
            (None, Some(_)) => {
                let cleaning = cleaning.unwrap_or_else(|| self.clean_if_needed(&answers.rows));
                while_cleaning(cleaning, pin!(self.prove_prepared(branch, &answers.rows))).await
            }
            (None, None) => Err(Fault::Broken("the server has not answered the PREPARE".into())),
            // It is prepared, so no error is a refusal.
            (Some(error), Some(_)) => Err(Fault::Broken(Fault::from(error).message())),
            (Some(error), None) if !has_begun => {
                let fault = self.unmarked(error);
                begun = Err(fault.clone());
                Err(fault.of_skipped())
            }
            (Some(error), None) if fetched.len() < chunk.len() => {
                let fault = Fault::from(error);
                fetched.push(Err(fault.clone()));
                Err(fault.of_skipped())
            }
            (Some(error), None) => Err(self.unmarked(error)),
        };
        (begun, fetched, Ok(Ran { prepared: Some(prepared), ..Ran::default() }))
    }
}
