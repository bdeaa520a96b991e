// The shop's programs: `shop tables`, `shop app`, `shop payments` and `shop job`.
package main

import (
	"context"
	"log"
	"os"

	"handfast"
)

func main() {
	programs := map[string]func(context.Context) error{
		"tables": createTables, "app": serveShop, "payments": servePayments, "job": runNightly,
	}
	if len(os.Args) != 2 || programs[os.Args[1]] == nil {
		log.Fatal("usage: shop tables | app | payments | job")
	}
	check(programs[os.Args[1]](context.Background()))
}

func newClient() *handfast.Client {
	hf, err := handfast.New(handfast.Config{URL: os.Getenv("SHOP_NODE")})
	check(err)
	return hf
}

func newService() *handfast.Service {
	secrets := []string{os.Getenv("SHOP_SECRET")}
	service, err := handfast.NewService(handfast.ServiceConfig{Secrets: secrets})
	check(err)
	return service
}

// check ends a program that cannot start.
func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
