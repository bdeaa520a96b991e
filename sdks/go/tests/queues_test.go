package tests

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"testing"
	"time"

	"handfast"
)

func TestAQueuedRunIsListedAndCancelled(t *testing.T) {
	ctx, name := t.Context(), rand.Text()
	saga := handfast.NewSaga[cargo](handfast.SagaConfig{
		Name: name, Version: 1, Resource: "shop", Prefix: "/" + name,
		Deadline: time.Hour, Locks: []handfast.Template{handfast.Template(name)},
	})
	handfast.AddBranch[any](saga, branch{Name: "paid", Kind: handfast.Wait, Signal: "payment"})
	must(must(service.Sagas(saga)).Register(ctx, hf))
	holder, gid := must(saga.Start(ctx, hf, rand.Text(), cargo{})), rand.Text()
	saved := must(hf.Transaction(ctx, handfast.Request{},
		func(ctx context.Context, tx *handfast.Tx) error {
			return saga.StartIn(ctx, tx, gid, cargo{})
		}))
	must(node.Settle(ctx, saved.GID))

	runs := listed(t, handfast.RunFilter{Saga: name, State: "queued"})
	check(t, len(runs) == 1 && runs[0].GID == gid && runs[0].Queued != nil, runs)
	queued := runs[0].Queued
	check(t, queued.Since.Unix() > 0 && strings.Join(queued.Locks, " ") == name, queued)
	check(t, listed(t, handfast.RunFilter{Prefix: holder})[0].Queued == nil)

	// A wait that ends in the middle of a request has another reason.
	for attempt := 1; ; attempt++ {
		impatient, stop := context.WithTimeout(ctx, time.Duration(attempt)*100*time.Millisecond)
		_, err := hf.Wait(impatient, gid)
		stop()
		if err != nil && strings.Contains(err.Error(), "it is queued for `"+name+"`") {
			break
		} else if attempt == 10 {
			t.Fatal(err)
		}
	}

	must(0, errors.Join(hf.Cancel(ctx, gid, ""), hf.Cancel(ctx, holder, "")))
	check(t, len(listed(t, handfast.RunFilter{Saga: name, State: "queued"})) == 0)
}
