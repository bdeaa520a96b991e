package handfast

import (
	"cmp"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
)

const (
	headerJoin   = "Handfast-Join"
	headerJoined = "Handfast-Joined"
	// It says to which call a `none` belongs, for callers that are given only the response.
	headerJoinedCall = "Handfast-Joined-Call"
	noBranches       = "none"
	// The method that was sent, from callers that cannot see the redirects of their HTTP client.
	headerJoinMethod = "Handfast-Join-Method"
)

// noReport is the error of a call whose response does not say which branches it has added.
type noReport struct{ error }

// joinCall is a call to another service that has got a ticket. The mutex of its Tx guards it.
type joinCall struct {
	ticket string
	// The method and address, for people. The query and the user may hold secrets.
	label string
	// The query as it was sent. The application may change its request, and send it again.
	query string
	// The last request with this ticket, and its response. That is nil while the request runs.
	request  *http.Request
	response *http.Response
	// Whether the service has said which branches it has added.
	isAccounted bool
}

func (c *joinCall) mistake(format string, args ...any) error {
	return mistake("the call %s %w", c.label, fmt.Errorf(format, args...))
}

// isForeign reports whether neither the called service nor one that it has called added the branch.
func (c *joinCall) isForeign(branch string) bool {
	name := c.ticket[strings.LastIndexByte(c.ticket, '/')+1:]
	return !strings.HasPrefix(branch, name+":") && !strings.HasPrefix(branch, name+".")
}

// isContinuedBy reports whether the request follows the call's redirect, or repeats its request.
// An equal address would not do, because it may be other work.
func (c *joinCall) isContinuedBy(request *http.Request) bool {
	if c.isAccounted || c.response == nil {
		return false
	}
	if request.Response != nil && request.Response.Request == c.request {
		// After a 301, 302 or 303, a GET takes the place of a POST, and does not do its work.
		return request.Method == c.request.Method
	}
	// An http.Client with a timeout sends a shallow copy.
	hasSameHeader := reflect.ValueOf(request.Header).UnsafePointer() ==
		reflect.ValueOf(c.request.Header).UnsafePointer()
	return request.URL == c.request.URL && hasSameHeader && labelOf(request) == c.label &&
		request.URL.RawQuery == c.query && request.ContentLength == c.request.ContentLength
}

// hasBecomeGet reports whether a GET has taken the place of a request with another method.
func hasBecomeGet(sentMethod string, last *http.Request) bool {
	return last.Method == http.MethodGet && sentMethod != "" && sentMethod != http.MethodGet
}

func labelOf(request *http.Request) string {
	target := request.URL
	return fmt.Sprintf("%s %s://%s%s", request.Method, target.Scheme, target.Host, target.Path)
}

// beginCall returns a new call, unless the request continues one.
func (tx *Tx) beginCall(request *http.Request) (*joinCall, error) {
	if tx.opener != nil && tx.opener.leased != nil {
		// Only the node gives a ticket.
		open := func() error { return tx.opener.openLeased(request.Context()) }
		if err := tx.track(open); err != nil {
			return nil, err
		}
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if tx.isOver {
		return nil, ErrEnded
	}
	at := slices.IndexFunc(tx.calls, func(c *joinCall) bool { return c.isContinuedBy(request) })
	if at < 0 {
		at = len(tx.calls)
		ticket, err := tx.member.joinHeader(at + 1)
		if err != nil {
			tx.failure = cmp.Or(tx.failure, err)
			return nil, err
		}
		tx.calls = append(tx.calls, &joinCall{ticket: ticket})
	}
	call := tx.calls[at]
	call.label, call.request, call.response = labelOf(request), request, nil
	call.query = request.URL.RawQuery
	return call, nil
}

// noteResponse returns an error if the application must not get the response. It gets one with a
// status of failure even if that dooms the transaction, because it may want to read the cause.
func (tx *Tx) noteResponse(call *joinCall, response *http.Response) error {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if tx.isOver {
		return ErrEnded
	}
	call.response = response
	branches, hasReport := reportOf(response)
	var doom error
	switch status := response.StatusCode; {
	case !hasReport && status/100 == 2:
		err := call.mistake("has a response without `Handfast-Joined`, so the service may have " +
			"committed by itself: put its handler behind Handfast's middleware for joins")
		tx.failure = cmp.Or(tx.failure, err)
		return err
	case !hasReport && status == http.StatusConflict:
		doom = noReport{call.mistake("has the status 409 without `Handfast-Joined`, so it may " +
			"have been late, or have arrived twice: retry the whole transaction")}
	case slices.ContainsFunc(branches, call.isForeign):
		err := call.mistake("has a response with the branches of another call, so it may not " +
			"have arrived: keep caches and replayed responses away from calls that join")
		tx.failure = cmp.Or(tx.failure, err)
		return err
	case len(branches) > 0 && status >= 400:
		doom = call.mistake("has failed with the status %d after it had added branches", status)
	case len(branches) > 0:
		call.isAccounted = true
		for _, name := range branches {
			if !slices.Contains(tx.joined, name) {
				tx.joined = append(tx.joined, name)
			}
		}
	default:
		// A redirect or a server's error does not show that the handler had nothing to add.
		call.isAccounted = hasReport && (status/100 == 2 || status/100 == 4)
	}
	tx.failure = cmp.Or(tx.failure, doom)
	return nil
}

func reportOf(response *http.Response) (branches []string, hasReport bool) {
	report := strings.Join(response.Header.Values(headerJoined), ",")
	for name := range strings.SplitSeq(report, ",") {
		name = strings.TrimSpace(name)
		if hasReport = hasReport || name != ""; name != "" && name != noBranches {
			branches = append(branches, name)
		}
	}
	return branches, hasReport
}

// unaccountedCall returns an error for the first call whose work may be missing. It needs tx.mu.
func (tx *Tx) unaccountedCall() error {
	for _, call := range tx.calls {
		if call.response == nil {
			return call.mistake("was still running when the block returned: wait for its response")
		}
		if !call.isAccounted {
			return noReport{call.mistake("has ended with the status %d, and its service has not "+
				"joined: correct the address, send the same Request again, or retry the whole "+
				"transaction", call.response.StatusCode)}
		}
	}
	return nil
}
