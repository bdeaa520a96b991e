// Package keys has the parts of the idempotency middleware that need no node: the digests of
// requests, the routes of rules, and the stored form of responses.
//
// The digests are those of the other SDKs, bit for bit, so services in any language can share keys.
package keys

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

var (
	boundaryParameter = regexp.MustCompile(`(?i)(?:^|;)\s*boundary=([^;]*)`)
	quotedKey         = regexp.MustCompile(`^"((?:[^"\\]|\\["\\])*)"\s*(?:;.*)?$`)
	validKey          = regexp.MustCompile(`^[ -~]{1,255}$`)
)

// Target returns the path and the query as the client sent them. Routers that strip a prefix leave
// these alone.
func Target(r *http.Request) (path, query string) {
	target := r.RequestURI
	if !strings.HasPrefix(target, "/") {
		target = r.URL.RequestURI()
	}
	path, query, _ = strings.Cut(target, "?")
	return path, query
}

// Parse returns the key in a header's values. It may be in quotes (RFC 8941).
func Parse(values []string) (key string, ok bool) {
	if len(values) != 1 {
		return "", false
	}
	key = values[0]
	if parts := quotedKey.FindStringSubmatch(key); parts != nil {
		key = strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(parts[1])
	} else if strings.ContainsAny(key, ` "\`) {
		return "", false
	}
	// A key becomes a segment of a path, where dots have another meaning.
	return key, validKey.MatchString(key) && key != "." && key != ".."
}

func digest(data []byte) string {
	sum := sha256.Sum256(data)
	return "hf1-sha256:" + base64.RawURLEncoding.EncodeToString(sum[:])
}

// AppendSized appends each text after its length, so that it is clear where the text ends.
func AppendSized(data []byte, texts ...string) []byte {
	for _, text := range texts {
		data = append(binary.LittleEndian.AppendUint64(data, uint64(len(text))), text...)
	}
	return data
}

func headerValues(r *http.Request, name string) []string {
	// net/http takes this header out of the others.
	if name == "host" && r.Host != "" {
		return []string{r.Host}
	}
	return r.Header.Values(name)
}

// RouteFingerprint has only the digests of a method and a path.
func RouteFingerprint(method, path string) map[string]string {
	return map[string]string{"method": digest([]byte(method)), "path": digest([]byte(path))}
}

// Fingerprint returns a digest of each part of a request, and whether the whole body counts.
// The fields are JSON pointers.
func Fingerprint(
	r *http.Request, body []byte, headers, fields []string,
) (parts map[string]string, isWholeBody bool) {
	path, query := Target(r)
	parts = RouteFingerprint(r.Method, path)
	parts["query"] = digest([]byte(query))
	// A joined call's work may be rolled back, so its response is no answer to any other call.
	if len(r.Header.Values("Handfast-Join")) > 0 {
		headers = slices.Concat(headers, []string{"handfast-join"})
	}
	for _, name := range headers {
		name = strings.ToLower(name)
		parts["header "+name] = digest(AppendSized(nil, headerValues(r, name)...))
	}
	document, whole := bodyDigest(r.Header, body)
	if len(fields) == 0 {
		parts["body"] = whole
	}
	// Otherwise all bodies without these fields would be the same.
	isWholeBody = !slices.ContainsFunc(fields, func(pointer string) bool {
		return document.at(pointer) != nil
	})
	for _, pointer := range fields {
		if isWholeBody {
			parts["body "+pointer] = whole
		} else {
			parts["body "+pointer] = document.at(pointer).digest()
		}
	}
	return parts, isWholeBody
}

// bodyDigest also returns the body's document, if it is JSON.
func bodyDigest(header http.Header, body []byte) (*jsonValue, string) {
	mediaType, parameters, _ := strings.Cut(header.Get("Content-Type"), ";")
	mediaType = strings.ToLower(strings.TrimSpace(mediaType))
	if len(header.Values("Content-Encoding")) > 0 {
		mediaType = ""
	}
	isJSON := mediaType == "application/json" || mediaType == "text/json"
	if isJSON || strings.HasSuffix(mediaType, "+json") {
		if document := parseJSON(body); document != nil {
			return document, document.digest()
		}
	}
	named := boundaryParameter.FindStringSubmatch(parameters)
	if named == nil || !strings.HasPrefix(mediaType, "multipart/") {
		return nil, digest(append([]byte("bytes"), body...))
	}
	// Clients choose a new boundary for each attempt to send a form.
	boundary := []byte("--" + strings.Trim(strings.TrimRight(named[1], " \t"), `"`))
	data := []byte("bytes")
	for line := range bytes.SplitSeq(body, []byte("\n")) {
		rest, isBoundary := bytes.CutPrefix(line, boundary)
		data = append(append(append(data, flag(isBoundary)), rest...), '\n')
	}
	return nil, digest(data[:len(data)-1])
}

func flag(isSet bool) byte {
	if isSet {
		return 1
	}
	return 0
}

// Caller returns a digest of who sends a request, or nothing if it has none of the sources.
// A source is a header's name, or "cookie:" and a cookie's name.
func Caller(r *http.Request, sources []string) string {
	var data []byte
	for _, source := range sources {
		name, isCookie := strings.CutPrefix(source, "cookie:")
		var values []string
		if isCookie {
			values = cookies(r, name+"=")
		} else if name = strings.ToLower(name); name == "cookie" {
			values = cookies(r, "")
		} else {
			values = headerValues(r, name)
		}
		// Browsers promise no order for cookies.
		for _, value := range slices.Sorted(slices.Values(values)) {
			data = AppendSized(append(data, flag(isCookie)), name, value)
		}
	}
	if data == nil {
		return ""
	}
	return digest(data)
}

// User returns the digest of an authenticated user's id. No digest of [Caller] equals it, because
// the data of those begins with 0 or 1.
func User(id string) string { return digest(AppendSized([]byte{2}, id)) }

// OfNothing returns a digest that no caller has.
func OfNothing() string { return digest(nil) }

// cookies returns the rest of each cookie that begins with the prefix.
func cookies(r *http.Request, prefix string) (values []string) {
	for _, line := range r.Header.Values("Cookie") {
		for cookie := range strings.SplitSeq(line, ";") {
			cookie = strings.Trim(cookie, " \t")
			if value, ok := strings.CutPrefix(cookie, prefix); ok && cookie != "" {
				values = append(values, value)
			}
		}
	}
	return values
}
