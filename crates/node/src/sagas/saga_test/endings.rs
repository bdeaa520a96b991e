//! The ways in which a step, poll, wait or condition can end, and the flags that play them.

use serde_json::{Value, json};

use super::{
    StepResult,
    responses::{HttpResponse, WantedMeaning},
    run::{Run, Stage, Turn},
    scenario::{CallRole, Script, Target, name_of},
};

/// How a turn ends, if not with success.
pub(super) enum Ending {
    Result(StepResult),
    Responses(CallRole, Vec<HttpResponse>),
    UnmetRequirement,
    DeadlinePasses,
}

/// What an ending does to the run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sequel {
    /// It aborts, or is stuck.
    Stops,
    /// Later branches may get their turn.
    Continues,
}

impl Ending {
    pub(super) fn add_to(&self, script: &mut Script, target: Target) {
        match self {
            Self::Result(result) => {
                script.responses.remove(&(target, CallRole::Action));
                script.results.insert(target, result.clone());
            }
            Self::Responses(role, all) => {
                if *role == CallRole::Action {
                    script.results.remove(&target);
                }
                script.responses.insert((target, *role), all.clone());
            }
            Self::UnmetRequirement => _ = script.unmet.insert(target.0),
            Self::DeadlinePasses => _ = script.expired.insert(target),
        }
    }
}

impl Run<'_> {
    /// The endings of the action, poll or wait whose turn has come, unless the `given` script fixes
    /// its ending. Of a list, only the first and the last item have any.
    pub(super) fn endings(
        &self,
        Turn { target, stage }: Turn,
        given: &Script,
    ) -> Vec<(Ending, Sequel)> {
        let items = self.branch_states[usize::from(target.0)].items;
        let is_edge = target.1.is_none_or(|item| item == 0 || usize::from(item) + 1 == items);
        let role = if stage == Stage::Poll { CallRole::Poll } else { CallRole::Action };
        let fails = |it: &HttpResponse| it.status >= 300 || role == CallRole::Poll;
        let is_fixed = given.result(target).is_some_and(|it| !matches!(it, StepResult::Output(_)))
            || given.responses(target, role).is_some_and(|all| all.iter().any(fails));
        if !is_edge || is_fixed {
            return Vec::new();
        }
        let known = self.saved.known.as_ref();
        let terms = known.and_then(|known| known.plan.as_ref()).map(|plan| &plan.terms);
        let can_expire =
            terms.is_some_and(|it| it.deadline_ms.is_some()) && !self.is_past_no_return();
        let mut endings = match stage {
            Stage::Action => self.action_endings(target),
            Stage::Poll => return self.poll_endings(target).unwrap_or_default(),
            Stage::Wait => self.wait_endings(target, can_expire),
            Stage::Check | Stage::Undo => return Vec::new(),
        };
        endings.extend(can_expire.then_some((Ending::DeadlinePasses, Sequel::Stops)));
        endings
    }

    pub(super) fn is_past_no_return(&self) -> bool {
        self.saved.known.as_ref().is_some_and(|known| known.is_past_no_return())
    }

    fn sequel_of_refusal(&self, (at, _): Target) -> Sequel {
        if self.branch(at).continues_on_refusal() { Sequel::Continues } else { Sequel::Stops }
    }

    fn action_endings(&self, target: Target) -> Vec<(Ending, Sequel)> {
        let refusal = Ending::Result(StepResult::Refusal(json!({})));
        let mut endings = vec![(refusal, self.sequel_of_refusal(target))];
        let silent = [StepResult::Timeout, StepResult::LostResponse].map(Ending::Result);
        let responses = self.failing_responses(target).into_iter().flatten();
        let responses = responses.map(|all| Ending::Responses(CallRole::Action, all));
        endings.extend(silent.into_iter().chain(responses).map(|it| (it, Sequel::Stops)));
        endings
    }

    /// Only 503; a refusal after 503, which does not undo the doubt; and a reply that never comes.
    fn failing_responses(&self, target: Target) -> Option<Vec<Vec<HttpResponse>>> {
        let wanted = self.wanted_call(self.next_effect()?)?;
        let exchange = self.exchange(&wanted, self.filled(&wanted).ok()?)?;
        let away = HttpResponse::new(503, None);
        let mut all = vec![vec![away.clone()]];
        // Past the point of no return, either of the two needs an operator by itself.
        if !self.is_past_no_return() {
            let refusal =
                exchange.made_up(WantedMeaning::Refusal, &self.refusal(target), &|_| false);
            all.extend(refusal.map(|refusal| vec![away, refusal]));
        }
        let later = wanted.filling.later_reply(wanted.verb, target.0);
        all.extend(later.map(|_| vec![HttpResponse::new(202, None)]));
        Some(all)
    }

    /// A job fails, or never ends.
    fn poll_endings(&self, target: Target) -> Option<Vec<(Ending, Sequel)>> {
        let wanted = self.wanted_call(self.next_effect()?)?;
        let exchange = self.exchange(&wanted, self.filled(&wanted).ok()?)?;
        let ending = |meaning, base: HttpResponse, sequel| {
            let response = exchange.made_up(meaning, &base, &|_| false)?;
            Some((Ending::Responses(CallRole::Poll, vec![response]), sequel))
        };
        let failure =
            ending(WantedMeaning::Refusal, self.refusal(target), self.sequel_of_refusal(target));
        let running = HttpResponse::new(200, Some(json!({})));
        let endless = ending(WantedMeaning::StillRunning, running, Sequel::Stops);
        Some(failure.into_iter().chain(endless).collect())
    }

    fn wait_endings(&self, (at, _): Target, can_expire: bool) -> Vec<(Ending, Sequel)> {
        let names = self.branch(at).signal_names();
        let given = self.script.signals.iter().map(|(_, signal)| &signal.name);
        let Some(usual) = given.filter(|name| names.contains(name)).chain(names).next() else {
            return Vec::new();
        };
        let others = names.iter().filter(|name| *name != usual).cloned().map(StepResult::Signal);
        let mut endings = Vec::from_iter(others.map(|it| (Ending::Result(it), Sequel::Continues)));
        let rules = self.saved.known.as_ref().and_then(|known| known.rules(at));
        if let Some(rules) = rules.filter(|rules| rules.time.is_some() || can_expire) {
            let sequel = if rules.continues { Sequel::Continues } else { Sequel::Stops };
            endings.push((Ending::Result(StepResult::Timeout), sequel));
        }
        endings
    }

    /// The flags that play this run. They leave out the input, outputs and responses of `first`,
    /// the run that has only what the user gave.
    pub(super) fn flags(&self, first: &Run<'_>) -> Vec<String> {
        let (script, input) = (&self.script, &self.values.input);
        let mut flags = Vec::new();
        flags.extend((*input != first.values.input).then(|| flag("--input", input.to_string())));
        for &target in &self.begun {
            let name = name_of(self.branches(), target);
            let with = |name: &str, json: &Value| format!("{name}={json}");
            let result = script.results.get(&target);
            flags.extend(match (result, &self.branch_states[usize::from(target.0)].signal) {
                (Some(StepResult::Refusal(_)), _) => Some(flag("--refuse", name.clone())),
                (Some(StepResult::Timeout), _) => Some(flag("--timeout", name.clone())),
                (Some(StepResult::LostResponse), _) => Some(flag("--lose", name.clone())),
                (Some(StepResult::Output(body)), _) => {
                    let is_given = first.script.results.get(&target) == result;
                    (!is_given).then(|| flag("--output", with(&name, body)))
                }
                (_, Some(signal)) => {
                    let data = script.signal_data.get(&target.0);
                    Some(flag("--signal", data.map_or(signal.clone(), |data| with(signal, data))))
                }
                (_, None) => None,
            });
            for role in [CallRole::Action, CallRole::Poll] {
                let json =
                    |of: &Script| Some(HttpResponse::json_of(of.responses.get(&(target, role))?));
                let own = json(script).filter(|own| Some(own) != json(&first.script).as_ref());
                let call = format!("{name}{}", role.suffix());
                flags.extend(own.map(|json| flag("--respond", with(&call, &json))));
            }
            flags.extend(script.expired.contains(&target).then(|| flag("--expire", name)));
        }
        flags.extend(script.unmet.iter().map(|at| flag("--unmet", self.branch(*at).name.clone())));
        flags
    }
}

/// A flag as it is typed in a shell.
fn flag(name: &str, value: String) -> String {
    match value.chars().all(|c| c.is_ascii_alphanumeric() || "._-:=".contains(c)) {
        true => format!("{name} {value}"),
        false => format!("{name} '{}'", value.replace('\'', r"'\''")),
    }
}
