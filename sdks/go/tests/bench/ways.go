//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"handfast"
)

const decisionBytes, decisionsBytes = 64, 4 << 20

// By the place of a database in its way.
var amounts = []int{-1, 1}

type way struct {
	name      string
	databases []*database
	transfer  func(ctx context.Context, account int) error
	// How many transfers of this measurement have had a leased gid.
	leased atomic.Int64
	// By round.
	rates, costs, leasedShares []float64
}

// plain is the request of a block that can use a lease.
func plain([]*database) handfast.Request { return handfast.Request{} }

// withGID is the request of a block that may be repeated, which must begin at the node.
func withGID([]*database) handfast.Request { return handfast.Request{GID: rand.Text()} }

func withGIDAndSessions(databases []*database) handfast.Request {
	request := withGID(databases)
	for _, db := range databases {
		request.Sessions = append(request.Sessions, db.resource)
	}
	return request
}

func throughSDK(
	name string, client *handfast.Client, databases []*database,
	request func([]*database) handfast.Request,
) *way {
	w := &way{name: name, databases: databases}
	w.transfer = func(ctx context.Context, account int) error {
		block := func(ctx context.Context, tx *handfast.Tx) error {
			for at, db := range databases {
				if err := db.addInBlock(ctx, tx, amounts[at], account); err != nil {
					return err
				}
			}
			return nil
		}
		result, err := client.Transaction(ctx, request(databases), block)
		if strings.Contains(result.GID, "-8f45-") {
			w.leased.Add(1)
		}
		return err
	}
	return w
}

func local(db *database) *way {
	transfer := func(ctx context.Context, account int) error {
		taken, err := db.take(ctx)
		if err != nil {
			return err
		}
		defer taken.release()
		return errors.Join(
			taken.exec("BEGIN"), taken.exec(db.add, amounts[0], account), taken.exec("COMMIT"))
	}
	return &way{name: "a local transaction", databases: []*database{db}, transfer: transfer}
}

// twoPhase prepares both at once, syncs a decision, and commits both at once. It has no recovery.
func twoPhase(databases []*database, decisions *decisions) *way {
	transfer := func(ctx context.Context, account int) error {
		gid := rand.Text()
		var taken [2]connection
		var branches [2]branch
		for at, db := range databases {
			var err error
			if taken[at], err = db.take(ctx); err != nil {
				return err
			}
			defer taken[at].release()
			branches[at] = db.branch("'" + gid + db.resource + "'")
			err = errors.Join(
				taken[at].exec(branches[at].begin), taken[at].exec(db.add, amounts[at], account))
			if err != nil {
				return err
			}
		}
		prepare := func(at int) (err error) {
			for _, statement := range branches[at].prepare {
				err = errors.Join(err, taken[at].exec(statement))
			}
			return err
		}
		commit := func(at int) error { return taken[at].exec(branches[at].commit) }
		return errors.Join(atBoth(prepare), decisions.write(gid), atBoth(commit))
	}
	return &way{name: "two-phase commit by hand", databases: databases, transfer: transfer}
}

func atBoth(work func(at int) error) error {
	var second error
	var other sync.WaitGroup
	other.Go(func() { second = work(1) })
	first := work(0)
	other.Wait()
	return errors.Join(first, second)
}

// decisions is a ring in a file that is written beforehand, so that a sync has no size to record.
type decisions struct {
	file *os.File
	end  atomic.Int64
}

func newDecisions() (*decisions, error) {
	// On the same disk as the node's log.
	file, err := os.CreateTemp("", "decisions-")
	if err != nil {
		return nil, err
	}
	_, err = file.Write(make([]byte, decisionsBytes))
	return &decisions{file: file}, errors.Join(err, file.Sync(), os.Remove(file.Name()))
}

func (d *decisions) write(gid string) error {
	_, err := d.file.WriteAt([]byte(gid), d.end.Add(decisionBytes)%decisionsBytes)
	return errors.Join(err, syscall.Fdatasync(int(d.file.Fd())))
}
