//! Draws the branches of a definition or of a transaction as a graph. It runs from left to right
//! through the decision; dashed lines show the undos.

mod layout;
mod svg;

use handfast_wire::{
    Branch, BranchKind, BranchState, BranchView, Call, Outcome, SagaDefinition, SagaFinding,
    Skipped, State, TimelineEntry, Transaction, WaitingFor, When,
};

use self::{layout::Link, svg::Look};
use crate::{
    check::misplaced,
    order::{Order, kind, kind_word},
    words::{kind_of, line_of, message_line, notes_of, one_line, wait_of},
};

/// A node of the graph: a branch, or the decision.
struct Node {
    title: String,
    /// Two lines under the title.
    lines: [String; 2],
    /// A line above the node: its condition or delay, or that it is the point of no return.
    note: String,
    /// Whether it is a wait, which has a shape of its own.
    is_wait: bool,
    /// The text of the tooltip.
    more: String,
    look: Look,
    /// `None` for the decision.
    kind: Option<BranchKind>,
    /// Whether the dashed line of the undos leads here.
    undone: bool,
}

/// Draws a definition as SVG, for light and dark pages.
///
/// # Errors
/// Why the branches have no valid order.
pub fn graph(definition: &SagaDefinition) -> Result<String, Vec<SagaFinding>> {
    let SagaDefinition { name, version, description, branches, .. } = definition;
    let order = Order::of(branches)
        .map_err(|faults| faults.iter().map(misplaced).collect::<Vec<SagaFinding>>())?;
    let nodes = branches.iter().map(node_of).collect();
    Ok(draw(&format!("{name} {version}"), description, nodes, "decision", &order))
}

/// Draws the current state of a transaction as SVG. The colours show the states of its branches.
pub fn graph_of(transaction: &Transaction) -> String {
    let stub = |view: &BranchView| Branch {
        name: view.name.clone(),
        kind: Some(view.kind),
        after: Some(view.after.clone()),
        ..Branch::default()
    };
    let mut branches: Vec<Branch> = transaction.branches.iter().map(stub).collect();
    // Data from elsewhere may have no valid order. Then the branches are drawn side by side.
    let order = Order::of(&branches).or_else(|_| {
        branches.truncate(crate::BRANCHES_MAX);
        for (index, branch) in branches.iter_mut().enumerate() {
            (branch.name, branch.after) = (index.to_string(), Some(Vec::new()));
        }
        Order::of(&branches)
    });
    let order = order.expect("few branches, with different names, and none after another");
    let aborts = matches!(transaction.state, State::Aborting | State::Aborted)
        || transaction.outcome == Outcome::Aborted;
    let views = transaction.branches.iter().take(branches.len());
    let nodes = views.map(|view| node_of_view(view, aborts, &transaction.timeline)).collect();
    let (word, about) = match (transaction.outcome, &transaction.reason) {
        (Outcome::Committed, _) => ("commit", String::new()),
        (Outcome::Aborted, Some(reason)) => ("abort", reason.message.clone()),
        (Outcome::Aborted, None) => ("abort", String::new()),
        (Outcome::Unknown, _) => ("not decided", String::new()),
    };
    draw(&transaction.gid, &about, nodes, word, &order)
}

fn node_of(branch: &Branch) -> Node {
    let line = |call: &Option<Call>| call.as_ref().map(line_of);
    let act = line(&branch.act).or_else(|| line(&branch.attempt)).or_else(|| wait_of(branch));
    let message = branch.message.as_ref().map(message_line);
    let sql = branch.sql.as_ref().map(|sql| format!("{} SQL", sql.len()));
    let keys = branch.shard_ops().map(|keys| format!("{} keys", keys.len()));
    let events = branch.events.as_ref().map(|events| format!("{} events", events.len()));
    let read = branch.read.as_ref().map(|_| "reads events".into());
    let work = act.or(message).or(sql).or(keys).or(events).or(read).unwrap_or_default();
    let ends = [("undo", &branch.undo), ("confirm", &branch.confirm), ("cancel", &branch.cancel)];
    let ends =
        ends.into_iter().filter_map(|(name, call)| Some(format!("\n{name}: {}", line(call)?)));
    let notes = notes_of(branch);
    let more = ends.chain(notes.iter().map(|note| format!("\n{note}"))).collect::<String>();
    Node {
        title: branch.name.clone(),
        more: format!("{}\n{work}{more}", branch.resource).trim_start().into(),
        lines: [kind_at(kind_of(branch), &branch.resource), work],
        note: notes.join(" · "),
        is_wait: branch.wait,
        look: Look::Plain,
        kind: Some(kind(branch)),
        undone: branch.undo.is_some(),
    }
}

fn kind_at(kind: &str, resource: &str) -> String {
    if resource.is_empty() { kind.into() } else { format!("{kind} · {resource}") }
}

fn node_of_view(view: &BranchView, aborts: bool, timeline: &[TimelineEntry]) -> Node {
    let (look, word) = match (view.waiting.as_ref().map(|waiting| waiting.what), view.skipped) {
        (Some(WaitingFor::Signal), _) => (Look::Busy, "waits for its signal"),
        (Some(WaitingFor::Time), _) => (Look::Busy, "waits for its time"),
        (Some(WaitingFor::Reply), _) => (Look::Busy, "waits for a reply"),
        (None, Some(Skipped::Cancelled)) => (Look::Idle, "cancelled"),
        (None, _) => look_of(view.state),
    };
    let notes = [
        view.no_return.then(|| "point of no return".into()),
        (view.when == Some(When::Aborted)).then(|| "when aborted".into()),
        view.only_if.as_ref().map(|test| format!("if {}", one_line(test))),
        view.items.as_ref().map(|items| format!("{} items", items.count)),
        view.require.as_ref().map(|test| format!("require {}", one_line(test))),
    ];
    let notes: Vec<String> = notes.into_iter().flatten().collect();
    let noted: String = notes.iter().flat_map(|note| ["\n", note]).collect();
    let kind = if view.wait { "wait" } else { kind_word(view.kind) };
    // The attempts of the current call, or else of the last call that ended.
    let (mut tries, mut ended) = (None, String::new());
    for line in timeline.iter().filter(|line| line.branch.as_ref() == Some(&view.name)) {
        let (Some(call), Some(took_ms)) = (&line.call, line.took_ms) else { continue };
        tries = line.tries;
        let times = tries.filter(|tries| *tries > 1).map(|tries| format!("{tries} tries, "));
        ended += &format!("\n{call}: {}{took_ms} ms", times.unwrap_or_default());
    }
    let tries = if view.attempts > 0 { view.attempts } else { tries.unwrap_or(1) };
    let tries = if tries > 1 { format!(", {tries} tries") } else { String::new() };
    let answer = view.last_answer.as_ref().map(|said| format!("\n{said}")).unwrap_or_default();
    let was_done = matches!(
        view.state,
        BranchState::Undone | BranchState::Done | BranchState::InDoubt | BranchState::Stuck
    );
    let signals = Some(view.signals.join(" or ")).filter(|names| !names.is_empty());
    let at = signals.as_ref().or(view.signal.as_ref()).unwrap_or(&view.resource);
    Node {
        title: view.name.clone(),
        lines: [kind_at(kind, at), format!("{word}{tries}")],
        note: notes.join(" · "),
        is_wait: view.wait,
        more: format!("{}\n{}{ended}{answer}{noted}", view.resource, view.id),
        look,
        kind: Some(view.kind),
        undone: aborts && view.kind == BranchKind::Step && !view.wait && was_done,
    }
}

fn look_of(state: BranchState) -> (Look, &'static str) {
    match state {
        BranchState::Waiting => (Look::Idle, "waiting"),
        BranchState::Working => (Look::Busy, "working"),
        BranchState::Done => (Look::Good, "done"),
        BranchState::Undone => (Look::Back, "undone"),
        BranchState::Skipped => (Look::Idle, "skipped"),
        BranchState::NotDone => (Look::Bad, "not done"),
        BranchState::Prepared => (Look::Good, "prepared"),
        BranchState::ReadOnly => (Look::Good, "read only"),
        BranchState::Refused => (Look::Bad, "said no"),
        BranchState::InDoubt => (Look::Busy, "in doubt"),
        BranchState::Stuck => (Look::Bad, "STUCK"),
        BranchState::Finished => (Look::Good, "finished"),
        BranchState::Heuristic => (Look::Bad, "AGAINST DECISION"),
        BranchState::Resolved => (Look::Good, "resolved"),
    }
}

/// Adds the decision between the branches before and after it, and draws the graph.
fn draw(title: &str, about: &str, mut nodes: Vec<Node>, word: &str, order: &Order) -> String {
    let decision = nodes.len();
    let levels = levels(&nodes, order);
    let links = links(&nodes, order);
    nodes.push(Node {
        title: word.into(),
        lines: Default::default(),
        note: String::new(),
        is_wait: false,
        more: String::new(),
        look: Look::Plain,
        kind: None,
        undone: false,
    });
    debug_assert!(links.iter().all(|link| link.from <= decision && link.to <= decision));
    svg::picture(title, about, &nodes, &links, &layout::place(&levels, &links))
}

fn delivers(node: &Node) -> bool {
    node.kind == Some(BranchKind::Deliver)
}

/// The column of each node, to the right of all nodes that come before it. The last entry is the
/// decision.
fn levels(nodes: &[Node], order: &Order) -> Vec<usize> {
    let mut levels = vec![0; nodes.len() + 1];
    let sequence = order.sequence();
    for index in sequence.iter().copied().filter(|index| !delivers(&nodes[*index])) {
        let near = order.right_before(index);
        levels[index] = near.map(|before| levels[before] + 1).max().unwrap_or(0);
    }
    let early = (0..nodes.len()).filter(|index| !delivers(&nodes[*index]));
    let decision = early.map(|index| levels[index] + 1).max().unwrap_or(0);
    levels[nodes.len()] = decision;
    for index in sequence.into_iter().filter(|index| delivers(&nodes[*index])) {
        let near = order.before(index).filter(|before| delivers(&nodes[*before]));
        levels[index] = near.map(|before| levels[before]).max().unwrap_or(decision) + 1;
    }
    levels
}

/// The lines: forward from each branch through the decision to the deliveries, and back from the
/// decision through all branches that are undone.
fn links(nodes: &[Node], order: &Order) -> Vec<Link> {
    let decision = nodes.len();
    let mut links: Vec<Link> = Vec::new();
    let mut link = |from, to, undo: bool| {
        let known = links.iter_mut().find(|link| link.from == from && link.to == to);
        match known {
            Some(link) => link.undo |= undo,
            None => links.push(Link { from, to, forward: !undo, undo }),
        }
    };
    let all = || 0..nodes.len();
    for index in all() {
        // A step needs no line to a delivery after it, because the decision is between them.
        let counts = |before: &usize| delivers(&nodes[*before]) == delivers(&nodes[index]);
        let near: Vec<usize> = order.right_before(index).filter(counts).collect();
        near.iter().for_each(|before| link(*before, index, false));
        let is_last = all().all(|at| !order.is_before(index, at) || delivers(&nodes[at]));
        match delivers(&nodes[index]) {
            true if near.is_empty() => link(decision, index, false),
            false if is_last => link(index, decision, false),
            _ => {}
        }
    }
    for index in all().filter(|index| nodes[*index].undone) {
        let later: Vec<usize> =
            all().filter(|at| nodes[*at].undone && order.is_before(index, *at)).collect();
        let next = |at: &&usize| !later.iter().any(|between| order.is_before(*between, **at));
        later.iter().filter(next).for_each(|at| link(index, *at, true));
        if later.is_empty() {
            link(index, decision, true);
        }
    }
    links
}
