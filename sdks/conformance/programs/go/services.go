package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"sync"

	"handfast"
)

type routes struct {
	*http.ServeMux
	client  *handfast.Client
	service *handfast.Service
}

type keySettings struct {
	Caller    []string
	User      string
	IfUnknown string `json:"if_unknown"`
}

func (k *keySettings) rules() []handfast.KeyRule {
	if k == nil {
		return []handfast.KeyRule{{Caller: []string{"nobody"}}}
	}
	last := handfast.KeyRule{Caller: k.Caller}
	if k.User != "" {
		last.User = func(r *http.Request) string { return r.Header.Get(k.User) }
	}
	if k.IfUnknown == "" {
		return []handfast.KeyRule{last}
	}
	own := last
	own.Route, own.IfUnknown = "POST /keyed", k.IfUnknown
	return []handfast.KeyRule{own, last}
}

func (c *command) serve(ctx context.Context, hf *handfast.Client) (any, error) {
	service, err := handfast.NewService(handfast.ServiceConfig{Secrets: []string{c.Secret}})
	if err != nil {
		return nil, err
	}
	all := &routes{http.NewServeMux(), hf, service}
	databaseAt(c.Database).serveSteps(all)
	all.Handle("/joined", hf.Joining(http.HandlerFunc(all.joined)))
	once, err := hf.Idempotency(keyed(databaseAt(c.Database)), "conformance", c.Keys.rules()...)
	if err != nil {
		return nil, err
	}
	all.Handle("POST /keyed", once)
	return c.listen(ctx, recovering(all, http.StatusInternalServerError))
}

func (c *command) listen(ctx context.Context, handler http.Handler) (any, error) {
	if err := databaseAt(c.Database).Install(ctx); err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	go func() { must(http.Serve(listener, handler)) }()
	return object{"port": listener.Addr().(*net.TCPAddr).Port}, nil
}

func (d typedDatabase[T]) serveSteps(all *routes) {
	work := func(ctx context.Context, db T, call *handfast.ServiceCall) (any, error) {
		var body struct {
			SQL                   []string
			Refuse, Fail, Swallow bool
			Status                int
			Output                any
		}
		if err := call.Decode(&body); err != nil {
			return nil, err
		}
		switch err := d.sessionOf(db).execAll(ctx, body.SQL, body.Swallow); {
		case err != nil:
			return nil, err
		case body.Refuse:
			return nil, handfast.Refuse(object{"refused": true})
		case body.Fail:
			return nil, fail(body.Status)
		}
		return body.Output, nil
	}
	var jobs sync.Map
	accept := func(_ context.Context, _ T, call *handfast.ServiceCall) (any, error) {
		jobs.Store(call.GID, call)
		return nil, handfast.ErrLater
	}
	all.Handle("POST /do", d.Handler(all.service, work))
	all.Handle("POST /undo", d.Handler(all.service, work))
	all.Handle("POST /later", d.Handler(all.service, accept))
	all.Handle("GET /ask", d.AskHandler(all.service))
	all.HandleFunc("POST /jobs/{gid}", func(_ http.ResponseWriter, r *http.Request) {
		job, _ := jobs.Load(r.PathValue("gid"))
		must(d.Finish(r.Context(), all.client, job.(*handfast.ServiceCall), work))
	})
}

func keyed(db database) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var body struct{ SQL []string }
		must(json.NewDecoder(r.Body).Decode(&body))
		for _, statement := range body.SQL {
			must(db.exec(r.Context(), statement))
		}
		w.WriteHeader(http.StatusCreated)
		must(json.NewEncoder(w).Encode(object{"nonce": rand.Text()}))
	}
}

func (all *routes) joined(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Joins    []join
		Actions  []action
		Streamed []action
		Status   int
		Fail     bool
		StopsURL string `json:"stops_url"`
	}
	must(json.NewDecoder(r.Body).Decode(&body))
	stop := func(at string) {
		if body.StopsURL != "" {
			must(get(body.StopsURL + "/" + at))
		}
	}
	ctx := r.Context()
	done := newActions(all.client, handfast.TxFrom(ctx), true)
	stop("opened")
	if err := done.join(ctx, body.Joins, false, stop); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	if done.run(ctx, body.Actions); body.Fail {
		panic(errOwn)
	}
	stop("worked")
	result := object{"traceparent": nil}
	if trace := r.Header.Get("Traceparent"); trace != "" {
		result["traceparent"] = trace
	}
	w.WriteHeader(cmp.Or(body.Status, http.StatusOK))
	if body.Streamed != nil {
		_, _ = io.WriteString(w, " ")
		must(http.NewResponseController(w).Flush())
		done.run(ctx, body.Streamed)
	}
	must(json.NewEncoder(w).Encode(done.addTo(result)))
}

// fail returns the application's own error, or panics with a status for `recovering`.
func fail(status int) error {
	if status != 0 {
		panic(status)
	}
	return errOwn
}

// recovering responds to a panic, as most frameworks do: with its status, or else the usual one.
func recovering(next http.Handler, usual int) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if value := recover(); value != nil {
				status, _ := value.(int)
				w.WriteHeader(cmp.Or(status, usual))
				_, _ = io.WriteString(w, `{"ok": false}`)
			}
		}()
		next.ServeHTTP(w, r)
	})
}

func get(url string) error {
	response, err := (&http.Client{Transport: connections}).Get(url)
	if err != nil {
		return err
	}
	return response.Body.Close()
}
