package keys

import (
	"encoding/base64"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"handfast/internal/wire"
)

// With these statuses, a request is refused before it has an effect.
var refusedStatuses = []int{
	308, 400, 401, 403, 405, 406, 408, 409, 411, 413, 414, 415, 421, 422, 423, 425, 426, 428, 429,
	431,
}

var (
	connectionHeader = regexp.MustCompile(`^(connection|keep-alive|proxy-connection|te|trailer|` +
		`trailer:.*|transfer-encoding|upgrade|content-length|date|proxy-authenticate)$`)
	secretHeader = regexp.MustCompile(`^(x-)?(` +
		`(access|amz-security|api|auth|csrf|id|refresh|session|subject|xsrf)-token|api-?key|` +
		`(proxy-)?(authentication-info|authorization)|(set-)?cookie)$`)
)

// HasNoEffect reports whether a response says that its request was not worked on.
func HasNoEffect(r *http.Request, status int, header http.Header) bool {
	if status != http.StatusTemporaryRedirect {
		return slices.Contains(refusedStatuses, status)
	}
	// Routers redirect to the same path with other slashes before any work.
	to, err := url.Parse(header.Get("Location"))
	if err != nil || header.Get("Location") == "" {
		return false
	}
	path, query := Target(r)
	from := segments(strings.ToLower(path))
	return slices.Equal(segments(strings.ToLower(to.EscapedPath())), from) && to.RawQuery == query
}

// Store returns a response for the node, without the headers that a replay must lack.
func Store(status int, header http.Header, body []byte, secrets []string) *wire.StoredResponse {
	stored := &wire.StoredResponse{Status: status, Headers: map[string]string{}, Body: string(body)}
	if !utf8.Valid(body) {
		stored.Body, stored.Base64 = base64.StdEncoding.EncodeToString(body), true
	}
	for name, values := range header {
		name = strings.ToLower(name)
		text := strings.Join(values, ", ")
		isLeftOut := connectionHeader.MatchString(name) || secretHeader.MatchString(name)
		if !isLeftOut && len(values) > 0 && utf8.ValidString(text) {
			stored.Headers[name] = text
		}
	}
	lists := slices.Concat(header.Values("Connection"), header.Values("Trailer"), secrets)
	for name := range strings.SplitSeq(strings.Join(lists, ","), ",") {
		delete(stored.Headers, strings.ToLower(strings.TrimSpace(name)))
	}
	return stored
}

// Body returns the bytes of a stored response's body.
func Body(stored wire.StoredResponse) ([]byte, error) {
	if stored.Base64 {
		return base64.StdEncoding.DecodeString(stored.Body)
	}
	return []byte(stored.Body), nil
}
