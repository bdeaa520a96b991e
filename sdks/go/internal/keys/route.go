package keys

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// No segment of a path can be one of these, because they have a slash.
const (
	anySegment = "/any"
	restOfPath = "/rest"
)

var unsafeMethod = regexp.MustCompile(
	`^(POST|PUT|PATCH|DELETE|COPY|MOVE|LINK|UNLINK|LOCK|UNLOCK|MERGE|MKCOL|PROPPATCH|PURGE)$`)

// Route selects requests. Its zero value selects all of them.
type Route struct {
	method   string
	hasPath  bool
	segments []string
}

// ParseRoute reads a method, a path, or both. It takes the wildcards {id} and {*rest}, and also
// {rest...} and {$} as net/http writes them.
func ParseRoute(text string) (Route, error) {
	method, path, _ := strings.Cut(text, " ")
	if strings.HasPrefix(text, "/") {
		method, path = "", text
	}
	if method != "" && !unsafeMethod.MatchString(method) {
		return Route{}, fmt.Errorf("`%s` is no method that changes something, such as POST", method)
	}
	path = strings.TrimSuffix(strings.TrimSpace(path), "{$}")
	route := Route{method: method, hasPath: path != ""}
	if route.hasPath && path[0] != '/' {
		return Route{}, fmt.Errorf("`%s` does not begin with `/`", path)
	}
	for _, segment := range segments(path) {
		isWildcard := strings.HasPrefix(segment, "{") && strings.HasSuffix(segment, "}")
		switch {
		case slices.Contains(route.segments, restOfPath):
			return Route{}, fmt.Errorf("`%s` follows a wildcard for the rest of the path", segment)
		case isWildcard && (segment[1] == '*' || strings.HasSuffix(segment, "...}")):
			segment = restOfPath
		case isWildcard:
			segment = anySegment
		case segment[0] == ':' || strings.ContainsAny(segment, "{}?#*<>"):
			return Route{}, fmt.Errorf("`%s` is no pattern: write {id} or {rest...}", segment)
		default:
			segment = normalSegment(segment)
		}
		route.segments = append(route.segments, segment)
	}
	return route, nil
}

func segments(path string) []string {
	return strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
}

// normalSegment keeps an encoded slash inside its segment, as the router of net/http does.
func normalSegment(segment string) string {
	if decoded, err := url.PathUnescape(segment); err == nil {
		segment = strings.ReplaceAll(decoded, "/", "%2f")
	}
	return strings.ToLower(segment)
}

// Matches is loose, because many routers take /pay/, //pay, /Pay and /p%61y for /pay.
func (r Route) Matches(method, path string) bool {
	given := Route{method: method, hasPath: true}
	for _, segment := range segments(path) {
		given.segments = append(given.segments, normalSegment(segment))
	}
	if r.Covers(given) {
		return true
	}
	// The rest of a path may be empty.
	given.segments = append(given.segments, "")
	return strings.HasSuffix(path, "/") && r.Covers(given)
}

// Covers reports whether the route selects every request that the other route selects.
func (r Route) Covers(other Route) bool {
	if r.method != "" && r.method != other.method {
		return false
	}
	if !r.hasPath || !other.hasPath {
		return !r.hasPath
	}
	for at, segment := range r.segments {
		if at == len(other.segments) {
			return false
		}
		given := other.segments[at]
		if segment == restOfPath {
			return true
		}
		if given != segment && (segment != anySegment || given == "" || given == restOfPath) {
			return false
		}
	}
	return len(r.segments) == len(other.segments)
}
