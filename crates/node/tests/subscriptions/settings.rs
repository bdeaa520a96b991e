//! The settings of subscriptions.

use handfast_node::config::Action;

use super::{assert_each, load};

const BUS: &str = "resources.bus.url = 'kafka://127.0.0.1:1'\n[subscriptions]\n";

fn faults(subscriptions: &str) -> Vec<String> {
    let faults = load(&format!("{BUS}{subscriptions}")).err().map(|error| error.0);
    faults.iter().flatten().map(|fault| format!("{}: {}", fault.key, fault.problem)).collect()
}

#[test]
fn types_are_a_list_or_a_text() {
    for types in ["['B', 'A']", "'A, B'"] {
        let one = format!("a = {{ resource = 'bus', from = 'in', types = {types}, run = 's' }}");
        let read = load(&format!("{BUS}{one}")).unwrap().subscriptions.remove(0);
        assert_eq!(read.types, ["A", "B"]);
        assert_eq!(read.action, Action::Run { saga: "s".into(), gid: None });
    }
}

#[test]
fn all_faults_are_told_at_once() {
    let found = faults(
        "a = { resource = 'buss', start = 3, run = 's', append = 'x', typs = 'A' }
         b = { resource = 'events', signal = 'paid', to = 'x', types = ['A,B'] }
         c = { resource = 'bus', from = 'in', publish = 'bus', to = '{{kind}}' }
         d = { resource = 'events', run = 's', gid = 'one' }
         'e:f' = { from = 'x' }",
    );
    let wanted = [
        "a.typs: no such setting; did you mean `subscriptions.a.types`",
        "a.resource: no such broker; did you mean `bus`",
        "a.from: required at a broker",
        "a.start: a broker has no positions",
        "a.append: given with `run`",
        "b.types: ",
        "b.to: only for `publish`",
        "b.gid: required with `signal`",
        "c.to: a message has no `kind`",
        "c.publish: only events are relayed",
        "c.to: the subscription could read what it writes",
        "d.gid: all messages would get this gid",
        "e:f.resource: rename",
        "e:f.resource: required",
        "e:f.run: one of",
    ];
    assert_each(&found, &wanted);
}

#[test]
fn settings_for_formats_must_fit_their_subscription() {
    let found = faults(
        "a = { resource = 'bus', from = 'in', run = 's', id = 'one', type = '{{headers}}' }
         b = { resource = 'events', from = 'x', append = 'y-{{key}}', id = '{{id}}', key = 'k' }
         c = { resource = 'events', publish = 'bus', to = 'o', format = 'xml', headers = 'a' }
         d = { resource = 'events', publish = 'bus', to = 'o', headers = 'CC: {{type}}' }
         e = { resource = 'bus', from = 'in', run = 's', type = 'Placed' }",
    );
    let wanted = [
        "a.id: all messages would count as one",
        "a.type: a message has no `headers`",
        "b.append: a message has no `key`",
        "b.id: only at a broker",
        "b.key: only for `publish`",
        "c.format: not one of",
        "c.headers: \"a\" is no `name: value`",
        "d.headers: the node or the broker sets the header `CC`",
        "e.type: all messages would get this type",
    ];
    assert_each(&found, &wanted);
}

#[test]
fn a_subscription_must_not_feed_itself() {
    let copy = |from: &str, to: &str| {
        faults(&format!("a = {{ resource = 'events', from = '{from}', append = '{to}' }}"))
    };
    for (from, to) in [("", "x"), ("order", "order-{{id}}"), ("order-1", "order-{{id}}")] {
        assert_each(&copy(from, to), &["(a → a)"]);
    }
    assert_each(&copy("order-", "copy-{{subject}}"), &[]);
    let both = |kind: &str| {
        faults(&format!(
            "up = {{ resource = 'events', types = ['A'], publish = 'bus', to = 't' }}
             down = {{ resource = 'bus', from = 't', types = ['{kind}'], append = 'in' }}"
        ))
    };
    assert_each(&both("A"), &["(up → down → up)", "(down → up → down)"]);
    assert_each(&both("B"), &[]);
}

#[test]
fn a_subscription_must_not_read_replies() {
    let read = |url: &str, from: &str| {
        let all = load(&format!(
            "resources.bus = {{ url = '{url}://127.0.0.1:1', replies = 'shop.replies' }}
             resources.same.url = '{url}://127.0.0.1:1'
             resources.other.url = '{url}://127.0.0.1:2'
             [subscriptions]
             a = {{ resource = 'bus', from = '{from}', run = 's' }}
             b = {{ resource = 'same', from = '{from}', run = 's' }}
             c = {{ resource = 'other', from = '{from}', run = 's' }}"
        ));
        let faults = all.err().into_iter().flat_map(|error| error.0);
        Vec::from_iter(faults.map(|fault| format!("{}: {}", fault.key, fault.problem)))
    };
    let why = "from: the subscription would read `resources.bus.replies`";
    for (url, from) in [("kafka", "shop.replies"), ("nats", "shop.*"), ("nats", ">")] {
        assert_each(&read(url, from), &[&format!("a.{why}"), &format!("b.{why}")]);
    }
    for (url, from) in [("kafka", "shop"), ("nats", "*"), ("nats", "shop.replies.>")] {
        assert_each(&read(url, from), &[]);
    }
}

#[test]
fn a_stream_that_no_message_could_be_appended_to_is_refused() {
    let append =
        |to: &str| faults(&format!("a = {{ resource = 'bus', from = 'in', append = '{to}' }}"));
    assert_each(&append("handfast-held:{{id}}"), &["a.append: streams that begin with"]);
    assert_each(&append(&"x".repeat(257)), &["a.append: a stream's name"]);
    assert_each(&append("{{type}} {{id}}"), &[]);
}
