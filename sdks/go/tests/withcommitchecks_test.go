package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/jackc/pgx/v5"
	"gorm.io/gorm"

	"handfast"
	"handfast/internal/limits"
)

// wrappedPool hides a pool from GORM, as the plugins for tracing and sharding do.
type wrappedPool struct{ gorm.ConnPool }

func (w wrappedPool) BeginTx(ctx context.Context, options *sql.TxOptions) (gorm.ConnPool, error) {
	tx, err := w.ConnPool.(*sql.DB).BeginTx(ctx, options)
	return &wrappedTx{tx}, err
}

type wrappedTx struct{ *sql.Tx }

// poolWithCommit has the methods of a transaction, as has the pool of GORM's plugin for sharding.
type poolWithCommit struct{ gorm.ConnPool }

func (*poolWithCommit) Commit() error   { return nil }
func (*poolWithCommit) Rollback() error { return nil }

func (s *server) gormOn(pool gorm.ConnPool) *gorm.DB {
	orm := s.gorm(&gorm.Config{})
	orm.ConnPool, orm.Statement.ConnPool = pool, pool
	return orm
}

func expectNoTransaction(t *testing.T, s *server, db any) {
	t.Helper()
	err := offline(t).WithCommit(db).Cancel(t.Context(), "a", "")
	check(t, strings.Contains(fmt.Sprint(err), "is in no transaction"), fmt.Sprintf("%T", db), err)
	rows := must(must(s.pool.Exec("DELETE FROM handfast_outbox")).RowsAffected())
	check(t, rows == 0, rows)
}

func TestAHandleThatHidesItsStateNeedsATransactionToo(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, _ string) {
		taken := must(s.pool.Conn(t.Context()))
		defer taken.Close()
		expectNoTransaction(t, s, taken)
		must(taken.ExecContext(t.Context(), "BEGIN"))
		must(taken.ExecContext(t.Context(), "COMMIT"))
		expectNoTransaction(t, s, taken)
		expectNoTransaction(t, s, s.gormOn(taken))
		expectNoTransaction(t, s, s.gormOn(wrappedPool{s.pool}))
		expectNoTransaction(t, s, s.gormOn(&poolWithCommit{s.pool}))
	})
}

func TestATransactionThatTheServerHasEndedIsRefused(t *testing.T) {
	ctx := t.Context()
	// A statement that changes the schema commits.
	tx := mysql.begin(t)
	must(tx.Exec("DROP TABLE IF EXISTS none"))
	expectNoTransaction(t, mysql, tx)

	_, pool, _ := newPgx(t)
	_ = pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		must(tx.Exec(ctx, "ROLLBACK"))
		expectNoTransaction(t, postgres, tx)
		return errOwn
	})
}

func TestTheVictimOfADeadlockIsRefused(t *testing.T) {
	gid := rand.Text()
	must(mysql.pool.Exec(insert(gid, 0)))
	must(mysql.pool.Exec(insert(gid, 1)))
	update := func(tx *sql.Tx, account int) error {
		id := fmt.Sprint(gid, "-", account)
		_, err := tx.Exec("UPDATE account SET balance = 7 WHERE id = ?", id)
		return err
	}
	both := []*sql.Tx{mysql.begin(t), mysql.begin(t)}
	for at, tx := range both {
		must(0, update(tx, at))
	}
	victims := make(chan *sql.Tx, len(both))
	for at, tx := range both {
		go func() {
			if update(tx, 1-at) != nil {
				victims <- tx
			}
		}()
	}
	expectNoTransaction(t, mysql, <-victims)
}

func TestTextArrivesUnchangedInAnyCharacterSet(t *testing.T) {
	const text = "Zoë Łoś 🦁 \x00 \\u0000 <&> \u2028\ufeff"
	isNotASCII := func(char rune) bool { return char > unicode.MaxASCII }
	for _, charset := range []string{"latin1", "utf8", "utf8&sql_mode=%27%27"} {
		pool := must(sql.Open(mysql.driver, mysql.source+"?charset="+charset))
		defer pool.Close()
		tx := must(pool.Begin())
		sent := map[string]string{text: text}
		must(0, offline(t).WithCommit(tx).Signal(t.Context(), "a", "a", sent))
		must(0, tx.Commit())
		row := outboxOf(t, mysql.pool)[0]
		must(mysql.pool.Exec("DELETE FROM handfast_outbox"))
		var data map[string]string
		must(0, json.Unmarshal(row.Signal.Data, &data))
		isASCII := !strings.ContainsFunc(string(row.JSON), isNotASCII)
		check(t, data[text] == text && isASCII, charset, string(row.JSON))
	}
}

func TestALongReasonIsShortenedBetweenCharacters(t *testing.T) {
	tx := postgres.begin(t)
	must(0, offline(t).WithCommit(tx).Cancel(t.Context(), "a", "a"+strings.Repeat("🦁", 1<<18)))
	found := outboxOf(t, tx)[0].Cancel.Reason
	check(t, found == "a"+strings.Repeat("🦁", (limits.ReasonBytesMax-1)/4), len(found))
}

func TestEachLimitOfTheNodeIsKeptExactly(t *testing.T) {
	type delivery = handfast.OutboxDelivery
	ctx, tx := t.Context(), postgres.begin(t)
	commit := offline(t).WithCommit(tx)
	start := func(input any, delay time.Duration) error {
		_, err := commit.StartSaga(ctx, handfast.SagaRun{Name: "a", Input: input, Delay: delay})
		return err
	}
	send := func(message handfast.Message) error {
		return commit.Deliver(ctx, delivery{Resource: "a", Message: message})
	}
	// Its JSON has this many bytes, although the row has escapes for the first characters.
	sized := func(bytes int) any {
		const first = "é🦁<\u2028"
		return map[string]string{"a": first + strings.Repeat("x", bytes-len(`{"a":""}`+first))}
	}
	nested := func(depth int) any {
		return json.RawMessage(strings.Repeat(`{"[":`, depth) + "1" + strings.Repeat("}", depth))
	}
	word := func(over int) handfast.Template {
		return handfast.Text(strings.Repeat("x", limits.KeyBytesMax+over))
	}
	delay := func(over int) time.Duration {
		return time.Duration(limits.DelayMsMax+over) * time.Millisecond
	}
	message := handfast.Message{Type: "A"}
	cases := []struct {
		cause string
		write func(over int) error
	}{
		{"`input` has", func(over int) error { return start(sized(limits.InputBytesMax+over), 0) }},
		{"`data` has", func(over int) error {
			return commit.Signal(ctx, "a", "a", sized(limits.SignalDataBytesMax+over))
		}},
		{"nested", func(over int) error { return start(nested(limits.DepthMax-1+over), 0) }},
		{"nested", func(over int) error {
			return send(handfast.Message{Type: "A", Data: nested(limits.DepthMax - 2 + over)})
		}},
		{"Delay", func(over int) error { return start(nil, delay(over)) }},
		{"Delay", func(over int) error {
			delayed := delivery{Resource: "a", Message: message, Delay: delay(over)}
			return commit.Deliver(ctx, delayed)
		}},
		{"Until", func(over int) error {
			until := time.Now().Add(delay(0)).AddDate(0, 0, 2*over-1)
			return commit.Deliver(ctx, delivery{Resource: "a", Message: message, Until: until})
		}},
		{"Type", func(over int) error { return send(handfast.Message{Type: word(over)}) }},
		{"Subject", func(over int) error {
			call := handfast.Call{Message: handfast.Message{Type: "A", Subject: word(over)}}
			return commit.Deliver(ctx, delivery{Resource: "a", Do: call})
		}},
		{"Key", func(over int) error { return send(handfast.Message{Type: "A", Key: word(over)}) }},
		{"the request has", func(over int) error {
			const others = len(`{"deliver":"a","message":{"data":"\u00e9","type":"A"}}`)
			data := "é" + strings.Repeat("x", limits.RequestBytesMax-others+over)
			return send(handfast.Message{Type: "A", Data: data})
		}},
	}
	for _, one := range cases {
		err := one.write(1)
		check(t, strings.Contains(fmt.Sprint(err), one.cause), one.cause, err)
		err = one.write(0)
		check(t, err == nil, one.cause, err)
	}
	err := start([]int{1}, 0)
	check(t, strings.Contains(fmt.Sprint(err), "must be a JSON object"), err)
	check(t, len(outboxOf(t, tx)) == len(cases))
}

func TestTextThatIsNoUnicodeIsRefused(t *testing.T) {
	type delivery = handfast.OutboxDelivery
	type raw struct{ Text json.RawMessage }
	ctx, tx := t.Context(), postgres.begin(t)
	commit := offline(t).WithCommit(tx)
	start := func(run handfast.SagaRun) error {
		run.Name = "a"
		_, err := commit.StartSaga(ctx, run)
		return err
	}
	send := func(message handfast.Message) error {
		return commit.Deliver(ctx, delivery{Resource: "a", Message: message})
	}
	half := raw{json.RawMessage(`"\ud83e"`)}
	_, typed := handfast.NewSaga[raw](handfast.SagaConfig{Name: "a", Version: 1}).
		StartWith(ctx, commit, "a", half)
	refusals := []error{
		typed,
		start(handfast.SagaRun{Labels: &handfast.Labels{"a": "\xff"}}),
		send(handfast.Message{Type: "\xff"}),
		send(handfast.Message{Type: "A", Headers: map[string]handfast.Template{"A": "\xff"}}),
	}
	for _, value := range []any{
		half, map[string]any{"a": "\xed\xa0\xbe", "b": []int(nil)}, map[string]int{"\xff": 1},
	} {
		call := handfast.Call{Route: "POST /", Body: value}
		refusals = append(refusals,
			start(handfast.SagaRun{Input: value}),
			commit.Signal(ctx, "a", "a", value),
			send(handfast.Message{Type: "A", Data: value}),
			commit.Deliver(ctx, delivery{Resource: "a", Do: call}),
		)
	}
	for at, err := range refusals {
		check(t, strings.Contains(fmt.Sprint(err), "UTF-8"), at, err)
	}
	check(t, len(outboxOf(t, tx)) == 0)
}
