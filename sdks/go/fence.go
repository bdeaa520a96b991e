package handfast

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"handfast/internal/conn"
	"handfast/internal/sqltext"
)

const fenceTokenMax = 1<<53 - 1

// ErrFencedOff says that another holder of the lock has worked in the database since. Acquire the
// lock again, read the data, and decide anew.
var ErrFencedOff = errors.New("handfast: the database has seen a newer fencing token")

// Fence is the name of a lock, and the token of a grant, which is higher than all earlier ones.
type Fence struct {
	Lock  string `api:"lock"`
	Token int64  `api:"token"`
}

func (f Fence) isValid() bool { return f.Lock != "" && f.Token >= 1 && f.Token <= fenceTokenMax }

func (l *local[T]) enterFence(ctx context.Context, fence Fence) error {
	pass := func(ctx context.Context) error { return passFence(ctx, l.conn, l.dialect, fence) }
	l.guard.AddOpening(pass)
	return pass(ctx)
}

// passFence waits while another transaction with the same lock is open.
func passFence(ctx context.Context, raw conn.Raw, dialect conn.Dialect, fence Fence) error {
	// So the table's only other constraint cannot be the one that fails.
	if !fence.isValid() {
		return mistake("a Fence needs the name of a lock, and its token")
	}
	args := []any{fence.Lock, fence.Token}
	if dialect == conn.MySQL {
		args = append(args, fence.Token)
	}
	_, err := raw.Exec(ctx, sqltext.Fence[string(dialect)]["guard"][0], args...)
	if conn.IsCheckViolation(err) {
		return fmt.Errorf("%w than %d of the lock `%s`", ErrFencedOff, fence.Token, fence.Lock)
	}
	return err
}

// A string or a display string of RFC 9651, and the token.
var fenceHeader = regexp.MustCompile(
	`^(?:"((?:[^"\\]|\\["\\])*)"|%"([^"]*)")\s*;\s*token="(\d+)"\s*(?:;|$)`)

func parseFence(header string) (Fence, error) {
	var fence Fence
	if parts := fenceHeader.FindStringSubmatch(header); parts != nil {
		// After either error, the fence is not valid.
		displayed, _ := url.PathUnescape(parts[2])
		fence.Token, _ = strconv.ParseInt(parts[3], 10, 64)
		fence.Lock = strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(parts[1]) + displayed
	}
	if !fence.isValid() {
		return Fence{}, badCall("`Handfast-Fence` must be like %s", `"orders/42";token="8812"`)
	}
	return fence, nil
}
