package main

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"handfast"
)

var (
	uuidForm = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
	textForm = regexp.MustCompile(`^[^\x00-\x1f]{1,64}$`)

	errNoSuchSeat = errors.New("`seat`: there is no such seat")
	errNoBooking  = errors.New("there is no such booking")
	errNotOpen    = errors.New("no open booking has this id")
)

func (o *office) serve(ctx context.Context, address string) error {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /bookings", o.book)
	mux.HandleFunc("POST /bookings/{id}/cancel", o.cancel)
	mux.HandleFunc("POST /bookings/{id}/payments", o.receivePayment)
	mux.HandleFunc("GET /bookings/{id}", o.showBooking)
	mux.HandleFunc("GET /free-seats", o.showFreeSeats)
	// `book` is safe to run again, so it may run after a failure, and while the node is down.
	handler, err := o.hf.Idempotency(mux, "booking", handfast.KeyRule{
		Route:           "POST /bookings",
		KeyRequired:     true,
		IfUnknown:       "run",
		RunWithoutStore: true,
		Retry:           []int{500, 503},
		Lease:           5 * time.Second,
	}, handfast.KeyRule{Caller: []string{"nobody"}}) // This office has no login.
	if err != nil {
		return err
	}
	server := &http.Server{Addr: address, Handler: handler, ReadTimeout: 30 * time.Second}
	ended := make(chan error, 1)
	go func() { ended <- server.ListenAndServe() }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.WithoutCancel(ctx))
	}
}

func (o *office) book(w http.ResponseWriter, r *http.Request) {
	input, err := readBooking(r)
	if err != nil {
		refuse(w, http.StatusUnprocessableEntity, err.Error())
		return
	}
	save := func(db pgx.Tx) error { return o.save(r.Context(), db, input) }
	switch err := pgx.BeginFunc(r.Context(), o.pool, save); {
	case errors.Is(err, errNoSuchSeat):
		refuse(w, http.StatusUnprocessableEntity, errNoSuchSeat.Error())
	case err != nil:
		fail(w, err)
	default:
		respond(w, http.StatusAccepted, map[string]string{"id": input.ID})
	}
}

func readBooking(r *http.Request) (input bookingInput, _ error) {
	if err := json.NewDecoder(r.Body).Decode(&input); err != nil {
		return input, errors.New("the body must be JSON with `customer`, `seat` and `card`")
	}
	input.ID = strings.ToLower(strings.Trim(r.Header.Get("Idempotency-Key"), `"`))
	if !uuidForm.MatchString(input.ID) {
		return input, errors.New("`Idempotency-Key` must be a UUID")
	}
	fields := map[string]string{"customer": input.Customer, "seat": input.Seat, "card": input.Card}
	for name, text := range fields {
		if !textForm.MatchString(text) {
			return input, errors.New("`" + name + "` must be 1 to 64 characters, without controls")
		}
	}
	return input, nil
}

// save inserts the booking and starts its saga, which commit together.
func (o *office) save(ctx context.Context, db pgx.Tx, input bookingInput) error {
	err := db.QueryRow(ctx, "SELECT FROM seats WHERE id = $1", input.Seat).Scan()
	if errors.Is(err, pgx.ErrNoRows) {
		return errNoSuchSeat
	} else if err != nil {
		return err
	}
	saved, err := db.Exec(ctx, `INSERT INTO bookings (id, customer, seat) VALUES ($1, $2, $3)
		ON CONFLICT (id) DO NOTHING`, input.ID, input.Customer, input.Seat)
	if err != nil || saved.RowsAffected() == 0 {
		return err
	}
	_, err = o.saga.StartWith(ctx, o.hf.WithCommit(db), "booking-"+input.ID, input)
	return err
}

func (o *office) cancel(w http.ResponseWriter, r *http.Request) {
	id := strings.ToLower(r.PathValue("id"))
	if !uuidForm.MatchString(id) {
		refuse(w, http.StatusBadRequest, "a booking's id is a UUID")
		return
	}
	save := func(db pgx.Tx) error { return o.saveCancellation(r.Context(), db, id) }
	switch err := pgx.BeginFunc(r.Context(), o.pool, save); {
	case errors.Is(err, errNotOpen):
		refuse(w, http.StatusConflict, errNotOpen.Error())
	case err != nil:
		fail(w, err)
	default:
		respond(w, http.StatusAccepted, map[string]string{"id": id})
	}
}

func (o *office) saveCancellation(ctx context.Context, db pgx.Tx, id string) error {
	marked, err := db.Exec(ctx, `UPDATE bookings SET status = 'cancelling'
		WHERE id = $1 AND status IN ('pending', 'cancelling')`, id)
	if err != nil {
		return err
	}
	if marked.RowsAffected() == 0 {
		return errNotOpen
	}
	return o.hf.WithCommit(db).Cancel(ctx, "booking-"+id, "the customer has cancelled")
}

// receivePayment is the provider's webhook. The node recognises a repeat by its charge.
func (o *office) receivePayment(w http.ResponseWriter, r *http.Request) {
	id := strings.ToLower(r.PathValue("id"))
	if !uuidForm.MatchString(id) {
		refuse(w, http.StatusBadRequest, "a booking's id is a UUID")
		return
	}
	var paid payment
	if json.NewDecoder(r.Body).Decode(&paid) != nil || !textForm.MatchString(paid.Charge) {
		const detail = "`charge` must be 1 to 64 characters, without controls"
		refuse(w, http.StatusUnprocessableEntity, detail)
		return
	}
	save := func(db pgx.Tx) error { return o.savePayment(r.Context(), db, id, paid) }
	switch err := pgx.BeginFunc(r.Context(), o.pool, save); {
	case errors.Is(err, errNoBooking):
		refuse(w, http.StatusNotFound, errNoBooking.Error())
	case err != nil:
		fail(w, err)
	default:
		respond(w, http.StatusAccepted, map[string]string{"id": id})
	}
}

func (o *office) savePayment(ctx context.Context, db pgx.Tx, id string, paid payment) error {
	err := db.QueryRow(ctx, "SELECT FROM bookings WHERE id = $1", id).Scan()
	if errors.Is(err, pgx.ErrNoRows) {
		return errNoBooking
	} else if err != nil {
		return err
	}
	return o.hf.WithCommit(db).Signal(ctx, "booking-"+id, "payment", paid)
}

func (o *office) showBooking(w http.ResponseWriter, r *http.Request) {
	id := strings.ToLower(r.PathValue("id"))
	if !uuidForm.MatchString(id) {
		refuse(w, http.StatusBadRequest, "a booking's id is a UUID")
		return
	}
	// The error of a query also comes with its rows.
	rows, _ := o.pool.Query(r.Context(),
		"SELECT id::text, customer, seat, status, reason FROM bookings WHERE id = $1::uuid", id)
	switch booking, err := pgx.CollectOneRow(rows, pgx.RowToMap); {
	case errors.Is(err, pgx.ErrNoRows):
		refuse(w, http.StatusNotFound, errNoBooking.Error())
	case err != nil:
		fail(w, err)
	default:
		respond(w, http.StatusOK, booking)
	}
}

func (o *office) showFreeSeats(w http.ResponseWriter, r *http.Request) {
	var free json.RawMessage
	const query = "SELECT json_object_agg(section, free) FROM free_seats"
	if err := o.pool.QueryRow(r.Context(), query).Scan(&free); err != nil {
		fail(w, err)
		return
	}
	respond(w, http.StatusOK, free)
}

func respond(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body)
}

func refuse(w http.ResponseWriter, status int, detail string) {
	respond(w, status, map[string]string{"detail": detail})
}

func fail(w http.ResponseWriter, err error) {
	slog.Error("a request has failed", "error", err)
	refuse(w, http.StatusServiceUnavailable, "send the same request again")
}
