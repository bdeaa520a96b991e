package handfast

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"handfast/internal/wire"
)

// The node overwrites its files before it responds.
const erasePageTime = 30 * time.Second

// EraseRequest selects one run by its GID, or else all runs that have these Labels.
type EraseRequest struct {
	GID    string
	Labels Labels
	// Reason is kept with the runs, so it should name no person.
	Reason string
}

// Erasure is the result of [Client.Erase].
type Erasure struct {
	// Erased has the gids that are erased now, or were before; sorted.
	Erased []string
	// Unfinished has the gids that still have their data, each with the reason. Erase them once
	// they have ended.
	Unfinished map[string]string
}

// Erase erases the data of finished runs, which keep their gid and outcome. It needs the role
// "operate", and is safe to repeat. The error is an [*UnknownError] if data may be left, and
// matches [ErrNotFound] for an unknown GID.
func (c *Client) Erase(ctx context.Context, request EraseRequest) (Erasure, error) {
	body, err := request.body()
	if err != nil {
		return Erasure{}, err
	}
	erasure := Erasure{Unfinished: map[string]string{}}
	var doubts []string
	for {
		var page wire.BulkDone
		response := c.post(ctx, "/v1/transactions:erase", body, erasePageTime)
		if err := decodeResponse(response, "POST", &page); err != nil {
			return Erasure{}, err
		}
		erasure.Erased = append(append(erasure.Erased, page.Taken...), page.Already...)
		maps.Copy(erasure.Unfinished, page.Refused)
		doubts = append(append(doubts, page.Unknown...), page.Unchecked...)
		if page.Next == "" || body.Filter == nil {
			break
		}
		body.Filter.After = page.Next
	}
	if len(doubts) > 0 {
		why := "data may be left (" + strings.Join(doubts, "; ") + "): repeat the erasure"
		return Erasure{}, &UnknownError{Why: why}
	}
	slices.Sort(erasure.Erased)
	erasure.Erased = slices.Compact(erasure.Erased)
	return erasure, nil
}

func (r EraseRequest) body() (wire.Erase, error) {
	body := wire.Erase{GID: r.GID, Reason: r.Reason}
	// An empty filter would select the runs of all customers.
	if (r.GID == "") == (len(r.Labels) == 0) {
		return body, mistake("Erase needs either a GID or Labels")
	}
	if r.GID == "" {
		body.Filter = &wire.ListFilter{}
	}
	for name, text := range r.Labels {
		if text == "" {
			return body, mistake("Erase needs a text for the label `%s`", name)
		}
		body.Filter.Label = append(body.Filter.Label, name+"="+text)
	}
	return body, nil
}
