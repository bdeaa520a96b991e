package handfast

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"handfast/internal/keys"
	"handfast/internal/wire"
)

// keyRecorder holds a response back until its run has ended. It has no Unwrap, through which a
// handler could respond before that.
type keyRecorder struct {
	real     http.ResponseWriter
	bytesMax int64
	// The handler changes header. sentHeader is its copy from the moment of the status.
	header, sentHeader http.Header
	status             int
	written            int64
	// A body that is too large to store is streamed, and then only its last part is held.
	held        []byte
	isStreaming bool
}

func newKeyRecorder(w http.ResponseWriter, bytesMax int64) *keyRecorder {
	return &keyRecorder{real: w, bytesMax: bytesMax, header: w.Header().Clone()}
}

func (k *keyRecorder) Header() http.Header { return k.header }

func (k *keyRecorder) WriteHeader(status int) {
	// net/http panics too, but only after this status would have been stored.
	if k.status == 0 && (status < 100 || status > 999) {
		panic(fmt.Sprintf("invalid WriteHeader code %d", status))
	}
	if k.status == 0 && status >= 200 {
		k.status, k.sentHeader = status, k.header.Clone()
	}
}

// Write reports no error of the connection, so that the work reaches its end without its client.
func (k *keyRecorder) Write(part []byte) (int, error) {
	k.WriteHeader(http.StatusOK)
	if len(part) == 0 {
		return 0, nil
	}
	if !k.allowsBody() {
		return 0, http.ErrBodyNotAllowed
	}
	if k.written += int64(len(part)); k.written > k.bytesMax {
		if !k.isStreaming {
			k.sentHeader.Set(headerStored, "false")
			k.sendHead()
			k.isStreaming = true
		}
		_, _ = k.real.Write(k.held)
		k.held = k.held[:0]
	}
	k.held = append(k.held, part...)
	return len(part), nil
}

// Flush lets a handler that streams run to its end.
func (k *keyRecorder) Flush() { k.WriteHeader(http.StatusOK) }

// SetWriteDeadline is for [http.ResponseController].
func (k *keyRecorder) SetWriteDeadline(deadline time.Time) error {
	return http.NewResponseController(k.real).SetWriteDeadline(deadline)
}

// SetReadDeadline and EnableFullDuplex have nothing to do, because the body has been read.
func (k *keyRecorder) SetReadDeadline(time.Time) error { return nil }
func (k *keyRecorder) EnableFullDuplex() error         { return nil }

func (k *keyRecorder) allowsBody() bool {
	return k.status != http.StatusNoContent && k.status != http.StatusNotModified
}

// hasBrokenOff reports whether the body has another length than the handler has declared.
func (k *keyRecorder) hasBrokenOff() bool {
	declared, err := strconv.ParseInt(k.sentHeader.Get("Content-Length"), 10, 64)
	return err == nil && k.allowsBody() && declared != k.written
}

func (k *keyRecorder) stored(secretHeaders []string) *wire.StoredResponse {
	if k.isStreaming {
		return &wire.StoredResponse{Status: k.status, Omitted: true}
	}
	// Outer middleware sets its headers anew for each retry, such as a request's id.
	own := maps.Clone(k.sentHeader)
	maps.DeleteFunc(own, func(name string, values []string) bool {
		return slices.Equal(values, k.real.Header()[name])
	})
	return keys.Store(k.status, own, k.held, secretHeaders)
}

func (k *keyRecorder) sendHead() {
	clear(k.real.Header())
	maps.Copy(k.real.Header(), k.sentHeader)
	k.real.WriteHeader(k.status)
}

func (k *keyRecorder) send() {
	if !k.isStreaming {
		k.sendHead()
	}
	_, _ = k.real.Write(k.held)
	// What the handler has set after its status are trailers.
	maps.Copy(k.real.Header(), k.header)
}
