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
// All other requests pass unchanged.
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
	last := response.Request
	if last != nil && last.Response != nil && hasBecomeGet(request.Method, last) {
		_ = response.Body.Close()
		err := call.mistake("was turned into a GET by a redirect: correct its address")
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
