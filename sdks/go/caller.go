package handfast

import (
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"handfast/internal/transport"
)

// JoinTransport returns a RoundTripper with which the listed services join your transactions. Each
// is an address such as http://ledger:8001 or https://shop/ledger. If base is nil, it uses
// [http.DefaultTransport].
//
// A request to one of them with the context of a block gets the transaction's ticket, which is a
// secret. The transaction aborts unless the response of a handler behind [Client.Joining] has come
// when the block returns. Any other 2xx is an error at once. After a redirect, or an error such
// as a gateway's 503, it may come to the redirected request, or to the same Request sent again.
//
// All other requests pass unchanged, so a redirect to another address gets no ticket. Leave
// redirects to the client around this transport: a base that follows one sends the ticket along.
func JoinTransport(base http.RoundTripper, services ...string) (http.RoundTripper, error) {
	t := &joinTransport{base: base}
	if base == nil {
		t.base = http.DefaultTransport
	}
	if len(services) == 0 {
		return nil, mistake("JoinTransport needs the address of at least one service")
	}
	for _, service := range services {
		parsed, err := transport.ParseAddress(service)
		if err != nil {
			return nil, mistake("%w", err)
		}
		t.services = append(t.services, parsed)
	}
	return t, nil
}

type joinTransport struct {
	base     http.RoundTripper
	services []*url.URL
}

func (t *joinTransport) isListed(target *url.URL) bool {
	origin := func(u *url.URL) string {
		usualPort := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
		return u.Scheme + "://" + strings.TrimSuffix(strings.ToLower(u.Host), usualPort)
	}
	return slices.ContainsFunc(t.services, func(service *url.URL) bool {
		isBelow := strings.HasPrefix(path.Clean("/"+target.Path)+"/", service.Path+"/")
		return origin(service) == origin(target) && isBelow
	})
}

func (t *joinTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	tx := TxFrom(request.Context())
	if tx == nil || !t.isListed(request.URL) {
		return t.base.RoundTrip(request)
	}
	call, err := tx.beginCall(request)
	if err != nil {
		if request.Body != nil {
			_ = request.Body.Close()
		}
		if err == ErrEnded {
			err = tx.refuseLateWork()
		}
		return nil, err
	}
	tx.forbidRollback()
	sent := request.Clone(request.Context())
	sent.Header.Set(headerJoin, call.ticket)
	transport.AddTrace(sent.Context(), sent.Header)
	response, err := t.base.RoundTrip(sent)
	if err != nil {
		tx.fail(call.mistake("has had no response: %w", err))
		return nil, err
	}
	// A base transport with a client of its own follows redirects by itself.
	if fault := t.faultOfRedirects(request.Method, response.Request); fault != "" {
		_ = response.Body.Close()
		err := call.mistake("%s: correct its address", fault)
		tx.fail(err)
		return nil, err
	}
	// The application may log the response's request.
	response.Request = request
	if err := tx.noteResponse(call, response); err != nil {
		_ = response.Body.Close()
		return nil, err
	}
	return response, nil
}

// faultOfRedirects says what is wrong with the redirects that led to the last request, or nothing.
// A ticket that has reached another host cannot be taken back, but the abort makes it useless.
func (t *joinTransport) faultOfRedirects(sentMethod string, last *http.Request) string {
	for hop := last; hop != nil && hop.Response != nil; hop = hop.Response.Request {
		if hasBecomeGet(sentMethod, hop) {
			return "was turned into a GET by a redirect"
		}
		// The base transport may have put an instance's address in place of the listed one.
		before := hop.Response.Request
		if !t.isListed(hop.URL) && (before == nil || before.URL.Host != hop.URL.Host) {
			return "was redirected to " + hop.URL.Host + ", which is not listed"
		}
	}
	return ""
}
