package main

import (
	"context"
	"errors"
	"log"
	"os"
	"time"

	"gorm.io/gorm"
	"gorm.io/gorm/clause"

	"handfast"
)

// runNightly adds the new orders to the revenue. Any number of hosts may run it.
func runNightly(ctx context.Context) error {
	hf, orders := newClient(), database(open("SHOP_ORDERS"))
	night, err := time.ParseDuration(os.Getenv("SHOP_JOB_SECONDS") + "s")
	check(err)
	lock := handfast.Lock{Name: "nightly", TTL: 3 * time.Second}
	for ; ; time.Sleep(night) {
		err := hf.TryLock(ctx, lock, func(ctx context.Context, fence handfast.Fence) error {
			return orders.Fenced(ctx, fence, book)
		})
		if err != nil && !errors.Is(err, handfast.ErrLockHeld) {
			log.Print(err)
		}
	}
}

func book(_ context.Context, db *gorm.DB) error {
	var revenue Revenue
	if err := db.First(&revenue).Error; err != nil {
		return err
	}
	var fresh []Order
	unbooked := db.Model(&fresh).Clauses(clause.Returning{}).Where("NOT booked")
	if err := unbooked.Update("booked", true).Error; err != nil {
		return err
	}
	for _, order := range fresh {
		revenue.Total += order.Total
	}
	return db.Save(&revenue).Error
}
