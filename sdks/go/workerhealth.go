package handfast

import (
	"net"
	"net/http"
	"time"
)

const probeWithin = 5 * time.Second

// Healthy reports whether the worker has started, has not ended, and has a place that no function
// holds beyond its timeout. It does not depend on the node, which a restart would not bring back.
// So it also serves as the readiness of an application that takes requests without the node.
func (w *Worker) Healthy() bool {
	return w.isStarted.Load() && w.requests.Err() == nil && w.calls.overdue() < w.config.Concurrency
}

func (w *Worker) isReady() bool { return w.Healthy() && w.taking.Err() == nil && !w.isSilent() }

func (w *Worker) serveProbes() error {
	if w.config.HealthAddress == "" {
		return nil
	}
	listener, err := net.Listen("tcp", w.config.HealthAddress)
	if err != nil {
		return mistake("HealthAddress must be a free HOST:PORT of this machine: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle("/livez", probeHandler(w.Healthy))
	mux.Handle("/readyz", probeHandler(w.isReady))
	server := &http.Server{Handler: mux, ReadTimeout: probeWithin, WriteTimeout: probeWithin}
	go server.Serve(listener)
	w.stopProbes = func() {
		_ = server.Close()
		// The server may not have taken the listener yet.
		_ = listener.Close()
	}
	return nil
}

func probeHandler(passes func() bool) http.HandlerFunc {
	return func(response http.ResponseWriter, _ *http.Request) {
		if !passes() {
			response.WriteHeader(http.StatusServiceUnavailable)
		}
	}
}
