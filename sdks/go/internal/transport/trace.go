package transport

import (
	"context"
	"net/http"
	"strconv"
	"strings"
)

type traceKey struct{}

type trace struct{ parent, state string }

// WithTrace stores W3C Trace Context.
func WithTrace(ctx context.Context, traceparent, tracestate string) context.Context {
	if traceparent == "" {
		return ctx
	}
	return context.WithValue(ctx, traceKey{}, trace{traceparent, tracestate})
}

// AddTrace writes the context's trace into a request that has none.
func AddTrace(ctx context.Context, header http.Header) {
	found, ok := ctx.Value(traceKey{}).(trace)
	if !ok || header.Get("Traceparent") != "" {
		return
	}
	header.Set("Traceparent", found.parent)
	if found.state != "" {
		header.Set("Tracestate", found.state)
	}
}

// IsSampled reports whether the context has a trace that is being recorded.
func IsSampled(ctx context.Context) bool {
	found, ok := ctx.Value(traceKey{}).(trace)
	if !ok {
		return false
	}
	fields := strings.Split(found.parent, "-")
	if len(fields) < 4 {
		return false
	}
	flags, err := strconv.ParseUint(fields[3], 16, 8)
	return err == nil && flags&1 == 1
}
