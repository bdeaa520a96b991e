package handfast

import (
	"context"
	"maps"
	"net/http"
)

// parentKey has the gid of the run whose step is running. That run becomes the parent of the sagas
// that the step starts, and a bulk restart leaves those to it.
type parentKey struct{}

// asParent returns the context for a function of this call. Only a step is run again by a restart.
func (c *ServiceCall) asParent(ctx context.Context, isStep bool) context.Context {
	if !isStep {
		return ctx
	}
	return context.WithValue(ctx, parentKey{}, c.GID)
}

// parentIn returns "" outside of a step.
func parentIn(ctx context.Context) string {
	gid, _ := ctx.Value(parentKey{}).(string)
	return gid
}

// withParent returns the headers of a start, with the parent if there is one.
func withParent(ctx context.Context, header http.Header) http.Header {
	if parentIn(ctx) == "" {
		return header
	}
	all := http.Header{"Handfast-Parent": {parentIn(ctx)}}
	maps.Copy(all, header)
	return all
}
