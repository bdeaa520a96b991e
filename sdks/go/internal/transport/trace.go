package transport

import (
	"context"
	"net/http"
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

// TraceFrom returns empty strings if the context has no trace.
func TraceFrom(ctx context.Context) (traceparent, tracestate string) {
	found, _ := ctx.Value(traceKey{}).(trace)
	return found.parent, found.state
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
