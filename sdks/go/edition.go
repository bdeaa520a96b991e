package handfast

import (
	"fmt"
	"log/slog"
	"strings"
	"time"
)

// editionDefaults are the defaults that an edition chooses. The zero value has those of a program
// without an edition.
type editionDefaults struct {
	// These are for a saga.
	onExhausted       string
	hasUUIDKeys       bool
	needsExplicitForm bool

	// These are for a client.
	startsWithoutNode      bool
	removeBarrierRowsAfter time.Duration
}

var editions = map[int]editionDefaults{
	0: {},
	2027: {
		onExhausted:            "pause",
		hasUUIDKeys:            true,
		needsExplicitForm:      true,
		startsWithoutNode:      true,
		removeBarrierRowsAfter: 3 * 24 * time.Hour,
	},
}

func defaultsOf(edition int) (editionDefaults, error) {
	defaults, isKnown := editions[edition]
	if !isKnown {
		const format = "this SDK does not know the Edition %d: use 2027, or upgrade the SDK"
		return defaults, fmt.Errorf(format, edition)
	}
	return defaults, nil
}

// logMissingEditions writes one line, if the client or any of the sagas has no edition.
func logMissingEditions(logger *slog.Logger, client *Client, sagas []*declaration) {
	var names []string
	for _, d := range sagas {
		if d.defaults == editions[0] {
			names = append(names, d.label())
		}
	}
	if client.defaults == editions[0] {
		names = append(names, "the client")
	}
	if len(names) == 0 {
		return
	}
	last := len(names) - 1
	text := names[last] + " has no edition, so it keeps"
	if last > 0 {
		text = strings.Join(names[:last], ", ") + " and " + names[last] +
			" have no edition, so they keep"
	}
	logger.Info("handfast: " + text + ` the older defaults: see "Editions" in the manual`)
}
