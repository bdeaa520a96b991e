package handfast

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"strings"
	"time"
	"unicode"

	"handfast/internal/limits"
	"handfast/internal/outboxtable"
	"handfast/internal/transport"
	"handfast/internal/values"
	"handfast/internal/wire"
)

const delayMax = limits.DelayMsMax * time.Millisecond

// WithCommit makes requests that take effect if and only if a transaction of your own commits.
// Each method is one INSERT into the table handfast_outbox, which the node drains, and none needs
// the node. A request that a method refuses leaves the transaction usable.
//
// Nothing in a request is a template. A field of the type [Template] must be a constant without
// placeholders, or come from [Text].
type WithCommit struct {
	client *Client
	db     any
}

// WithCommit takes your open transaction: a *sql.Tx, a pgx.Tx, or the *gorm.DB of a transaction.
// It also takes a *sql.Conn, *pgx.Conn or *pgxpool.Conn on which you have begun one. For pgx and
// GORM, the program must import the package handfastpgx or handfastgorm.
//
// It neither begins nor ends anything. Its methods report a db that does not fit, or that is in
// no transaction.
func (c *Client) WithCommit(db any) *WithCommit { return &WithCommit{client: c, db: db} }

// StartSaga starts a run of a stored saga. The client makes a GID if the run has none. If the node
// does not have the saga yet, the start waits until that is stored.
func (w *WithCommit) StartSaga(ctx context.Context, run SagaRun) (RunHandle, error) {
	return w.startSaga(ctx, run, "")
}

// StartWith is [WithCommit.StartSaga] with the version that the saga has here.
func (s *Saga[In]) StartWith(
	ctx context.Context, commit *WithCommit, gid string, input In,
) (RunHandle, error) {
	if err := errors.Join(s.mistakes...); err != nil {
		return RunHandle{}, err
	}
	run, _, err := s.runOf(gid, input)
	if err != nil {
		return RunHandle{}, err
	}
	if err := checkText(&input); err != nil {
		return RunHandle{}, mistake("input: %w", err)
	}
	return commit.startSaga(ctx, run, s.markedRoute().Get(headerMarkedRoute))
}

func (w *WithCommit) startSaga(
	ctx context.Context, run SagaRun, markedRoute string,
) (RunHandle, error) {
	if run.GID == "" {
		run.GID = w.client.newGID()
	}
	if err := checkOutboxStart(run); err != nil {
		return RunHandle{}, err
	}
	fields, err := encoder{isOutboxRow: true}.encode(run)
	if err != nil {
		return RunHandle{}, err
	}
	if markedRoute != "" {
		fields["marked_route"] = markedRoute
	}
	if parent := parentIn(ctx); parent != "" {
		fields["parent"] = parent
	}
	if err := w.insert(ctx, "start", run.Name, fields); err != nil {
		return RunHandle{}, err
	}
	return RunHandle{GID: run.GID, client: w.client}, nil
}

func checkOutboxStart(run SagaRun) error {
	switch {
	case !sagaName.MatchString(run.Name):
		return mistake("the saga's name %q must be 1 to %d letters, digits and . _ -",
			run.Name, limits.NameBytesMax)
	case run.Version < 0:
		return mistake("a Version counts from 1")
	case run.Ack != "":
		return mistake("nothing waits for the started run: remove Ack")
	}
	return cmp.Or(checkName("gid", run.GID), checkDelay(run.Delay), run.Labels.check())
}

func checkDelay(delay time.Duration) error {
	if delay > delayMax {
		return mistake("the Delay %s is above the node's limit of %s: shorten it", delay, delayMax)
	}
	return nil
}

// Signal is [Client.Signal] after the commit.
func (w *WithCommit) Signal(ctx context.Context, gid, name string, data any) error {
	if err := cmp.Or(checkName("gid", gid), checkName("signal", name)); err != nil {
		return err
	}
	if err := checkText(data); err != nil {
		return mistake("data: %w", err)
	}
	text, err := plainJSON(values.WithEmptyLists(data))
	if err != nil {
		return err
	}
	return w.insert(ctx, "signal", name, object{"gid": gid, "data": text})
}

// Cancel is [Client.Cancel] after the commit. It has no effect if that is too late. A long
// reason is shortened.
func (w *WithCommit) Cancel(ctx context.Context, gid, reason string) error {
	if err := checkName("gid", gid); err != nil {
		return err
	}
	reason = shortReason(cmp.Or(reason, defaultCancelReason))
	return w.insert(ctx, "cancel", gid, object{"reason": reason})
}

// OutboxDelivery is a transaction with one delivery. Its fields are as in a [Branch] or [Request].
type OutboxDelivery struct {
	Resource string `api:"-"`
	// GID is made by the node if it is empty.
	GID string `api:"gid"`
	// Set either Do, without SQL, or Message.
	Do      Call    `api:"do"`
	Message Message `api:"message"`
	// Deliveries with the same OrderKey to the same resource arrive in the order of their rows.
	OrderKey string `api:"order_key"`
	// Delay counts from the INSERT. Set at most one of Delay and Until.
	Delay     time.Duration `api:"delay_ms"`
	Until     time.Time     `api:"-"`
	Retry     Retry         `api:"retry"`
	Responses Responses     `api:"responses"`
	Labels    *Labels       `api:"labels"`
}

// Deliver makes a call or sends a message after the commit, until that succeeds.
func (w *WithCommit) Deliver(ctx context.Context, delivery OutboxDelivery) error {
	if err := delivery.check(); err != nil {
		return err
	}
	fields, err := encoder{isOutboxRow: true}.encode(delivery)
	if err != nil {
		return err
	}
	if !delivery.Until.IsZero() {
		fields[wire.FieldBranchUntil] = delivery.Until
	}
	return w.insert(ctx, "deliver", delivery.Resource, fields)
}

func (d OutboxDelivery) check() error {
	hasCall := !reflect.ValueOf(d.Do).IsZero()
	hasMessage := !reflect.ValueOf(d.Message).IsZero()
	switch {
	case hasCall == hasMessage:
		return mistake("a delivery needs either Do or Message")
	case d.Do.SQL != nil:
		return mistake("a delivery with the commit has no SQL: run it in your transaction")
	case hasCall && d.Do.Route == "" && reflect.ValueOf(d.Do.Message).IsZero():
		return mistake(`Do needs a Route, such as "POST /mail"`)
	case hasMessage && d.Message.Type == "" && d.Message.Format != "plain":
		return mistake(`a Message needs a Type, unless its Format is "plain"`)
	case d.Delay != 0 && !d.Until.IsZero():
		return mistake("a delivery has either Delay or Until: remove one of the two")
	case time.Until(d.Until) > delayMax:
		const format = "Until is more than %s away, the node's limit: give an earlier time"
		return mistake(format, delayMax)
	}
	if d.GID != "" {
		if err := checkName("gid", d.GID); err != nil {
			return err
		}
	}
	return cmp.Or(
		checkKey("OrderKey", d.OrderKey), checkName("resource", d.Resource), checkDelay(d.Delay),
		d.Message.checkKeys(), d.Do.Message.checkKeys(), d.Labels.check(),
	)
}

func (m Message) checkKeys() error {
	check := func(field string, template Template) error {
		// The encoder reports a placeholder.
		text, _ := template.plainText()
		return checkKey("message's "+field, text)
	}
	return cmp.Or(
		check("Type", m.Type), check("Subject", m.Subject), check("Key", m.Key),
		check("CorrelationID", m.CorrelationID), check("CausationID", m.CausationID),
	)
}

func checkKey(field, text string) error {
	if len(text) > limits.KeyBytesMax || strings.ContainsFunc(text, unicode.IsControl) {
		const format = "the %s must have at most %d bytes, and no control character"
		return mistake(format, field, limits.KeyBytesMax)
	}
	return nil
}

func (w *WithCommit) insert(ctx context.Context, kind, name string, others object) error {
	row, err := outboxRow(kind, name, others)
	if err != nil {
		return err
	}
	return outboxtable.Insert(ctx, w.db, row)
}

func checkName(subject, name string) error {
	if !validName.MatchString(name) {
		return mistake("the %s %q must be 1 to %d letters, digits and . _ - :",
			subject, name, limits.NameBytesMax)
	}
	return nil
}

func (l *Labels) check() error {
	if l == nil {
		return nil
	}
	count := 0
	for name, text := range *l {
		// The node leaves it out.
		if text == "" {
			continue
		}
		if err := checkName("label", name); err != nil {
			return err
		}
		if len(text) > limits.LabelBytesMax {
			const format = "the label %q has more than %d bytes: shorten it"
			return mistake(format, name, limits.LabelBytesMax)
		}
		if err := checkText(text); err != nil {
			return mistake("the label %q: %w", name, err)
		}
		count++
	}
	if count > limits.LabelsMax {
		return mistake("a transaction has at most %d labels, not %d", limits.LabelsMax, count)
	}
	return nil
}

// RunHandle is a run that was started through [WithCommit]. The run appears at the node some time
// after the commit, and never after a rollback.
type RunHandle struct {
	GID string

	client *Client
}

// Wait is [Client.Wait], but also waits for the run to appear. When the context is done, the error
// is an [*UnknownError]. Call it after the commit, and give the context a deadline.
func (h RunHandle) Wait(ctx context.Context) (Result, error) {
	if h.client == nil {
		return Result{}, mistake("this RunHandle is not from a start: use Client.Wait")
	}
	for backoff := (transport.Backoff{Next: 5 * time.Millisecond}); ; {
		result, err := h.client.Wait(ctx, h.GID)
		if !hasCode(err, "no_such_transaction") {
			return result, err
		}
		if !backoff.Wait(ctx) {
			const why = "it has not appeared yet; its row may still be in the outbox table"
			return result, &UnknownError{GID: h.GID, Why: why}
		}
	}
}
