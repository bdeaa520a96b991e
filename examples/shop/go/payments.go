package main

import (
	"context"
	"net/http"
	"os"

	"gorm.io/gorm"

	"handfast"
)

// servePayments is the payment service. Handfast may repeat and reorder calls; each takes effect
// once.
func servePayments(context.Context) error {
	payments, service := database(open("SHOP_PAYMENTS")), newService()
	http.Handle("POST /charges", payments.Handler(service, addCredit(-1)))
	http.Handle("POST /refunds", payments.Handler(service, addCredit(1)))
	http.Handle("POST /receipts", payments.Handler(service, addReceipt))
	return http.ListenAndServe("127.0.0.1:"+os.Getenv("SHOP_PAYMENTS_PORT"), nil)
}

func addCredit(sign int) handfast.Work[*gorm.DB] {
	return func(_ context.Context, db *gorm.DB, call *handfast.ServiceCall) (any, error) {
		var charge struct {
			Card   string
			Amount int
		}
		if err := call.Decode(&charge); err != nil {
			return nil, err
		}
		var card Card
		if err := db.Clauses(forUpdate).Find(&card, "name = ?", charge.Card).Error; err != nil {
			return nil, err
		}
		if card.Credit += sign * charge.Amount; card.Credit < 0 {
			return nil, handfast.Refuse("no credit")
		}
		return nil, db.Save(&card).Error
	}
}

func addReceipt(_ context.Context, db *gorm.DB, call *handfast.ServiceCall) (any, error) {
	var paid struct{ Order string }
	if err := call.Decode(&paid); err != nil {
		return nil, err
	}
	return nil, db.Create(&Receipt{OrderID: paid.Order}).Error
}
