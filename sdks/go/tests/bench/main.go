//go:build linux

// Measures blocks with sessions: transfers between two databases against two-phase commit by hand,
// and blocks with one database against local transactions.
//
// It starts a node (HANDFAST_BINARY), and makes and drops two databases on each server. It fails if
// the books are wrong.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"handfast/handfasttest"
)

// The node records what databases have decided a little later, which must not slow the next way.
const rest = 300 * time.Millisecond

var (
	duration = flag.Duration("time", 2*time.Second, "the length of each measurement")
	rounds   = flag.Int("rounds", 5, "how often the ways take turns; the medians are printed")
	callers  = flag.String("callers", "1,32", "the numbers of concurrent callers")
	usesSQL  = flag.Bool("database-sql", false, "on PostgreSQL, use database/sql in place of pgx")
)

func main() {
	if flag.Parse(); flag.NArg() == 0 || flag.NArg()%2 != 0 || *rounds < 1 {
		log.Fatal("usage: bench [FLAGS] URL URL [URL URL]: " +
			"pairs of an administrator's postgres:// or mysql:// addresses")
	}
	fmt.Println("database  callers  way                         1/s  ratio  callers' µs  leased")
	for servers := range slices.Chunk(flag.Args(), 2) {
		if err := run(context.Background(), servers); err != nil {
			log.Fatal(err)
		}
	}
}

func run(ctx context.Context, servers []string) (err error) {
	var all []*database
	config := handfasttest.Config{Resources: map[string]string{}, Settings: map[string]string{}}
	for at, resource := range []string{"source", "target", "decider", "follower"} {
		db, failure := createDatabase(resource, servers[at%2])
		if failure != nil {
			return failure
		}
		defer func() { err = errors.Join(err, db.drop()) }()
		all, config.Resources[resource] = append(all, db), db.url
		// As `handfast init` sets it.
		config.Settings["resources."+resource+".session_leases"] = "true"
	}
	config.Settings["resources.decider.may_decide"] = "true"
	config.Settings["cluster"] = all[0].name[:12]
	node, err := handfasttest.New(config)
	if err != nil {
		return err
	}
	defer node.Close()
	decisions, err := newDecisions()
	if err != nil {
		return err
	}
	defer decisions.file.Close()
	hf := node.Client
	for text := range strings.SplitSeq(*callers, ",") {
		count, err := strconv.Atoi(text)
		if err != nil {
			return err
		}
		err = compare(ctx, count,
			[]*way{
				twoPhase(all[:2], decisions),
				throughSDK("own gid", hf, all[:2], withGID),
				throughSDK("own gid, Sessions", hf, all[:2], withGIDAndSessions),
				throughSDK("session_leases", hf, all[:2], plain),
				throughSDK("may_decide", hf, all[2:], plain),
			},
			[]*way{local(all[2]), throughSDK("one database, may_decide", hf, all[2:3], plain)})
		if err != nil {
			return err
		}
	}
	return nil
}

// compare lets the ways take turns, so that a change of the machine's speed meets all of them. The
// first way of each group is its baseline.
func compare(ctx context.Context, callers int, groups ...[]*way) error {
	for round := range *rounds + 1 {
		for _, way := range slices.Concat(groups...) {
			length := *duration
			if round == 0 {
				// It only opens the connections.
				length /= 4
			}
			if err := way.measure(ctx, callers, length); err != nil {
				return fmt.Errorf("%s: %w", way.name, err)
			}
		}
	}
	for _, group := range groups {
		for _, way := range group {
			rate := median(way.rates)
			fmt.Printf("%-8s  %7d  %-24s  %5.0f  %5.2f  %11.0f  %4.0f %%\n",
				way.databases[0].kind, callers, way.name, rate, rate/median(group[0].rates),
				median(way.costs), 100*median(way.leasedShares))
		}
	}
	return nil
}

func median(byRound []float64) float64 {
	return slices.Sorted(slices.Values(byRound[1:]))[*rounds/2]
}

// measure gives each caller an account of its own.
func (w *way) measure(ctx context.Context, callers int, length time.Duration) error {
	for _, db := range w.databases {
		if err := db.openAccounts(callers); err != nil {
			return err
		}
	}
	w.leased.Store(0)
	counts, errs := make([]int, callers), make([]error, callers)
	began, usedBefore := time.Now(), processorTime()
	var running sync.WaitGroup
	for account := range callers {
		running.Go(func() {
			for ; errs[account] == nil && time.Since(began) < length; counts[account]++ {
				errs[account] = w.transfer(ctx, account)
			}
		})
	}
	running.Wait()
	took, used, total := time.Since(began), processorTime()-usedBefore, 0.0
	for _, count := range counts {
		total += float64(count)
	}
	w.rates = append(w.rates, total/took.Seconds())
	w.costs = append(w.costs, float64(used.Microseconds())/total)
	w.leasedShares = append(w.leasedShares, float64(w.leased.Load())/total)
	for at, db := range w.databases {
		errs = append(errs, db.checkBooks(amounts[at], counts))
	}
	time.Sleep(rest)
	return errors.Join(errs...)
}

func processorTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
