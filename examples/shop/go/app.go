package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"gorm.io/gorm"

	"handfast"
)

// NewOrder is a customer's request.
type NewOrder struct {
	ID    string `json:"id"`
	Item  string `json:"item"`
	Count int    `json:"count"`
	Card  string `json:"card"`
}

var (
	validID       = regexp.MustCompile(`^[\w-]{1,50}$`)
	errNotInStock = errors.New("not in stock")
)

func (o NewOrder) Validate() error {
	if !validID.MatchString(o.ID) || o.Count < 1 {
		return errors.New("an order needs an id of up to 50 letters and digits, and a count")
	}
	return nil
}

type shop struct {
	hf            *handfast.Client
	stock, orders *handfast.Database[*gorm.DB]
	reservation   *handfast.Saga[NewOrder]
}

// place changes two databases, charges a card, and sends a receipt.
func (s *shop) place(ctx context.Context, order NewOrder) error {
	request := handfast.Request{GID: "order-" + order.ID, Deadline: 5 * time.Second}
	_, err := s.hf.Transaction(ctx, request, func(ctx context.Context, tx *handfast.Tx) error {
		stock, err := s.stock.Join(ctx, tx, "stock")
		if err != nil {
			return err
		}
		total, err := take(stock, order)
		if err != nil {
			return err
		}
		orders, err := s.orders.Join(ctx, tx, "orders")
		if err != nil {
			return err
		}
		if err := record(orders, order, total); err != nil {
			return err
		}
		if err := tx.Step(ctx, payment(order.Card, total), nil); err != nil {
			return err
		}
		return tx.Deliver(ctx, receipt(order.ID))
	})
	return err
}

// take returns the price of what it has taken from the stock.
func take(stock *gorm.DB, order NewOrder) (int, error) {
	var item Item
	if err := stock.Clauses(forUpdate).Find(&item, "name = ?", order.Item).Error; err != nil {
		return 0, err
	}
	if item.Count < order.Count {
		return 0, errNotInStock
	}
	item.Count -= order.Count
	return item.Price * order.Count, stock.Save(&item).Error
}

func record(orders *gorm.DB, order NewOrder, total int) error {
	row := Order{ID: order.ID, Item: order.Item, Count: order.Count, Total: total}
	return orders.Create(&row).Error
}

// payment and receipt take values, or a saga's templates for them.
func payment(card, amount any) handfast.Branch {
	charge := map[string]any{"card": card, "amount": amount}
	return handfast.Branch{
		Name: "pay", Resource: "payments", Kind: handfast.Step,
		Do:   handfast.Call{Route: "POST /charges", Body: charge},
		Undo: handfast.Call{Route: "POST /refunds", Body: charge},
	}
}

func receipt(order any) handfast.Branch {
	return handfast.Branch{
		Name: "receipt", Resource: "payments", Kind: handfast.Deliver,
		Do: handfast.Call{Route: "POST /receipts", Body: map[string]any{"order": order}},
	}
}

func respond(w http.ResponseWriter, id string, status int, err error) {
	var detail any
	problem, isProblem := errors.AsType[*handfast.ProblemError](err)
	if aborted, ok := errors.AsType[*handfast.AbortedError](err); ok {
		if status, detail = http.StatusConflict, aborted.Error(); aborted.Body != nil {
			detail = aborted.Body
		}
	} else if _, ok := errors.AsType[*handfast.UnknownError](err); ok {
		status, detail = http.StatusAccepted, "not known yet: send the order again"
	} else if isProblem && problem.Code == "other_content" {
		status, detail = http.StatusUnprocessableEntity, "another order has this id"
	} else if errors.Is(err, handfast.ErrNotFound) {
		status, detail = http.StatusNotFound, "no such reservation"
	} else if err != nil {
		log.Print(err)
		status, detail = http.StatusServiceUnavailable, "send the order again"
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]any{"order": id, "detail": detail})
}

func takeOrder(status int, work func(context.Context, NewOrder) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var order NewOrder
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&order)
		if err = errors.Join(err, order.Validate()); err != nil {
			http.Error(w, err.Error(), http.StatusUnprocessableEntity)
			return
		}
		respond(w, order.ID, status, work(r.Context(), order))
	}
}

func serveShop(ctx context.Context) error {
	s := &shop{hf: newClient()}
	s.stock, s.orders = database(open("SHOP_STOCK")), database(open("SHOP_ORDERS"))

	// New runs get the first version. The others are kept for the runs that are still open.
	versions, err := os.ReadFile(os.Getenv("SHOP_VERSIONS_FILE"))
	check(err)
	var all []handfast.AnySaga
	for text := range strings.SplitSeq(strings.TrimSpace(string(versions)), ",") {
		version, err := strconv.Atoi(text)
		check(err)
		saga := s.declareReservation(version)
		if all = append(all, saga); s.reservation == nil {
			s.reservation = saga
		}
	}
	sagas, err := newService().Sagas(all...)
	check(err)
	_, err = sagas.Register(ctx, s.hf)
	check(err)

	http.Handle(handfast.SagaPrefix+"/", sagas)
	http.Handle("POST /orders", takeOrder(http.StatusCreated, s.place))
	http.Handle("POST /reservations", takeOrder(http.StatusAccepted, s.reserve))
	confirm := func(w http.ResponseWriter, r *http.Request) {
		respond(w, r.PathValue("id"), http.StatusCreated, s.confirm(r.Context(), r.PathValue("id")))
	}
	http.HandleFunc("POST /reservations/{id}/confirm", confirm)
	return http.ListenAndServe("127.0.0.1:"+os.Getenv("SHOP_APP_PORT"), nil)
}
