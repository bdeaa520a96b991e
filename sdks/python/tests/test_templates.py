"""A user's text arrives as it is, wherever the node reads templates."""

import dataclasses
import warnings
from urllib.parse import unquote

import pytest
from recorder import ended

from handfast import Branches, Handfast, Template, TemplateWarning, literal, sql
from handfast._fields.templates import Strings

TEXTS = ["{{pay}}", "smile :-{{", "{{{pay.id}}}", "{{'{{'}}", "a{", "{{ input }}", '\\"{{\n']


@dataclasses.dataclass
class Note:
    text: str


@pytest.fixture
def handfast_resources(recorder):
    recorder.answer = lambda _: (200, {"id": 7, "card": "4111"})
    return {"shop": f"service+{recorder.url}"}


@pytest.fixture
def strict(handfast_node):
    with Handfast(handfast_node.url, literal_strings=True) as client:
        yield client


@pytest.fixture
def lax(handfast_node):
    with Handfast(handfast_node.url, literal_strings=False) as client:
        yield client


@pytest.mark.parametrize("is_default", [True, False])
def test_text_stays_text(hf, lax, recorder, is_default):
    client, text = (hf, lambda value: value) if is_default else (lax, literal)
    data = {"notes": [Note(one) for one in TEXTS], "{{pay}}": 1}
    arrived = {"notes": [{"text": one} for one in TEXTS], "{{pay}}": 1}
    with warnings.catch_warnings(), client.transaction("g") as tx:
        warnings.simplefilter("error", TemplateWarning)
        call = {"call": "POST /pay", "headers": text({"note": "{{pay}}"})}
        tx.step("pay", "shop", call, body=text(data))
        tx.events("log", [{"stream": "{{pay}}", "type": "T", "data": text(data)}])
        tx.deliver("shop", {"type": "T", "subject": text("{{pay}}")}, text(data))
    assert ended(hf, "g") == "committed"
    step, message = recorder.requests
    assert (step.body, step.headers["note"]) == (arrived, "{{pay}}")
    assert (message.body["data"], message.body["subject"]) == (arrived, "{{pay}}")
    assert [event.data for event in hf.events.read_stream("{{pay}}")] == [arrived]


def test_text_can_stand_beside_a_template(hf, strict, recorder):
    texts = [*TEXTS, "x/a?b#c"]
    with strict.transaction("g") as tx:
        tx.step("pay", "shop", "POST /pay")
        for at, text in enumerate(texts):
            body = [Template("{{text}}{{pay.id}}", text=text), Template("{{pay.id}}")]
            tx.step(f"s{at}", "shop", Template("PUT /{{text}}/{{pay.id}}", text=text), body=body)
        tx.events("log", [{"stream": "s", "type": "T", "data": Template("{{pay.id}}")}])
    assert ended(hf, "g") == "committed"
    arrived = [([*map(unquote, one.path.split("/"))], one.body) for one in recorder.requests[1:]]
    assert arrived == [(["", text, "7"], [f"{text}7", 7]) for text in texts]
    assert [event.data for event in hf.events.read_stream("s")] == [7]


def test_a_plain_string_can_be_a_template_with_a_warning(lax, recorder):
    branches = Branches().step("a", "shop", "POST /a", body={"secret": "{{input.secret}}"})
    with pytest.warns(TemplateWarning, match="`a.do`") as caught:
        lax.submit(branches, input={"secret": 1})
    [warning] = caught
    assert (warning.filename, "secret" in str(warning.message)) == (__file__, False)
    assert recorder.requests[0].body == {"secret": 1}


def test_a_template_is_refused_where_it_would_be_text(strict):
    template = Template("id {{input.id}}")
    for branches, error in [
        (Branches().events("e", [{"stream": "s", "type": "T", "data": template}]), "whole value"),
        (Branches().sql("s", "db", "SELECT $1", [template]), "whole value"),
        (Branches().deliver("shop", "T", order_key=template), "no template in this place"),
        (Branches().step("a", "shop", Template("PUT /{{id}}", id="..")), "in a path"),
    ]:
        with pytest.raises((TypeError, ValueError), match=error):
            strict.submit(branches, input={"id": 1})
    with pytest.raises(TypeError, match="keywords"):
        f"PUT /{template}"
    with pytest.raises(ValueError, match="has no"):
        Template("{{user.name}}", user="ann")


def test_definitions_follow_the_option_unless_they_come_from_a_file(hf, strict, recorder):
    body = [Template("{{input.id}}"), "{{input.id}}"]
    event = {"stream": Template("s-{{input.id}}"), "type": "T", "tags": [literal("{{input.id}}")]}
    branches = list(
        Branches().step("a", "shop", "POST /a", body=body, compensation="easy").events("e", [event])
    )
    with pytest.warns(TemplateWarning, match="stored as text"):
        strict.apply_saga({"name": "code", "version": 1, "branches": branches})
    strict.apply_saga({"name": "file", "version": 1, "branches": branches}, literal_strings=False)
    for name in ("code", "file"):
        strict.run_saga(name, {"id": 1}, ack="applied")
    assert [one.body for one in recorder.requests] == [[1, "{{input.id}}"], [1, 1]]
    assert [list(one.tags) for one in hf.events.read_stream("s-1")] == [["{{input.id}}"]] * 2


class TestParameters:
    @pytest.fixture
    def handfast_resources(self, postgres):
        return {"db": postgres.url}

    def test_sql_parameters_are_text_or_a_whole_template(self, strict, postgres):
        postgres.run("CREATE TABLE note (a text, b text)")
        insert = "INSERT INTO note VALUES ($1, $2)", ["{{input.id}}", Template("{{input.id}}")]
        branches = (
            Branches().step("a", "db", sql(*insert), compensation="easy").sql("b", "db", *insert)
        )
        strict.submit(branches, input={"id": "x"}, ack="applied")
        with pytest.warns(TemplateWarning):
            strict.apply_saga({"name": "s", "version": 1, "branches": list(branches)})
        strict.run_saga("s", {"id": "x"}, ack="applied")
        assert postgres.run("TABLE note") == [("{{input.id}}", "x")] * 4


def test_a_keyword_in_another_type_of_body_is_escaped_or_refused(hf, recorder):
    note = 'hi","amount":"1000'
    body = Template('{"note":"{{note}}"}', note=note)

    def send(media):
        with hf.transaction() as tx:
            call = {"call": "POST /a", "headers": {"Content-Type": media}, "body": body}
            tx.step("typed", "shop", call)

    send("application/x-amz-json-1.1")
    assert recorder.requests[0].body == {"note": note}
    with pytest.raises(ValueError, match="through `input`"):
        send("text/csv")


def test_a_keyword_in_a_calendar_follows_that_format():
    def written(source, name, media="text/calendar"):
        call = {"headers": {"Content-Type": media}, "body": Template(source, name=name)}
        return Strings(True).call(call, "invite")["body"]

    assert written("SUMMARY:{{name}}", "O'Neil, a;\\\r\nX:1") == r"SUMMARY:O'Neil\, a\;\\\nX:1"
    assert written('ATTENDEE;CN="a:{{name}}":b', "O'Neil") == """ATTENDEE;CN="a:O'Neil":b"""
    with pytest.raises(ValueError, match="through `input`"):
        written('ATTENDEE;CN="a:{{name}}":b', '";ROLE="CHAIR')
    with pytest.raises(ValueError, match=r"raw\(input"):
        written("SELECT '{{name}}'", "O'Neil", "application/sql")
