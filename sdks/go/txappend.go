package handfast

import (
	"cmp"
	"context"
	"slices"

	"handfast/internal/wire"
)

// Append appends events if and only if the transaction commits.
//
// The appends of a block keep their order, because they become one branch, named append, when the
// block has returned. So they share the limits of one append, and can have only one Fence.
// Each Expect and each check is about the store as it is without the block's own events.
func (tx *Tx) Append(_ context.Context, request Append) error {
	return tx.track(func() error {
		branch, err := request.asBranch()
		if err != nil {
			return err
		}
		body, err := encoder{}.encode(branch)
		if err != nil {
			return err
		}
		tx.heldMu.Lock()
		defer tx.heldMu.Unlock()
		held, drop := tx.newHeldBranch(branch, body)
		tx.onRollback(drop)
		tx.appends = append(tx.appends, held)
		return nil
	})
}

// asBranch turns Expect into a check, because the block's other appends may have other streams.
func (a Append) asBranch() (Branch, error) {
	branch := Branch{Name: "append", Resource: "events"}
	branch.Events, branch.Checks, branch.Fence = a.Events, a.Checks, a.Fence
	if a.Expect == "" {
		return branch, nil
	}
	isElsewhere := func(event NewEvent) bool { return event.Stream != a.Events[0].Stream }
	if len(a.Events) == 0 || slices.ContainsFunc(a.Events, isElsewhere) {
		return Branch{}, mistake("Expect needs events that all go to one stream: use Checks")
	}
	expected := EventCheck{Stream: a.Events[0].Stream, Expect: a.Expect}
	branch.Checks = append(slices.Clip(a.Checks), expected)
	return branch, nil
}

// sendAppends sends one branch, because the node appends separate branches in any order.
func (tx *Tx) sendAppends(ctx context.Context) error {
	kept := slices.DeleteFunc(tx.appends, func(held *heldBranch) bool {
		return held.isDropped.Load()
	})
	if len(kept) == 0 {
		return nil
	}
	branch, body := kept[0].branch, kept[0].body
	for _, next := range kept[1:] {
		if fence := next.branch.Fence; fence != (Fence{}) {
			if branch.Fence = cmp.Or(branch.Fence, fence); branch.Fence != fence {
				return mistake("the appends of a block have different fences: use one Fence")
			}
			body[wire.FieldBranchFence] = next.body[wire.FieldBranchFence]
		}
		for _, field := range []string{wire.FieldBranchEvents, wire.FieldBranchChecks} {
			earlier, _ := body[field].([]any)
			if later, _ := next.body[field].([]any); len(later) > 0 {
				body[field] = append(earlier, later...)
			}
		}
	}
	_, err := tx.member.add(ctx, branch, body)
	return err
}
