package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"
)

var errDeclined = errors.New("the card is declined")

// cardProvider is the client of somebody else's service.
type cardProvider struct{ url string }

// charge returns the same charge for each repeat of a key.
func (p cardProvider) charge(ctx context.Context, key, card string, amount int) (string, error) {
	var charge struct{ ID string }
	body := map[string]any{"card": card, "amount": amount}
	err := p.post(ctx, "/charges", key, body, &charge)
	return charge.ID, err
}

// refund also succeeds if the key has no charge.
func (p cardProvider) refund(ctx context.Context, key string) error {
	return p.post(ctx, "/refunds", "", map[string]any{"key": key}, nil)
}

// refundTransfer is safe to repeat.
func (p cardProvider) refundTransfer(ctx context.Context, charge string) error {
	return p.post(ctx, "/refunds", "", map[string]any{"charge": charge}, nil)
}

func (p cardProvider) post(ctx context.Context, path, key string, body, into any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, "POST", p.url+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	if key != "" {
		request.Header.Set("Idempotency-Key", key)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch {
	case response.StatusCode == http.StatusPaymentRequired:
		return errDeclined
	case response.StatusCode >= 300:
		return fmt.Errorf("the provider has responded to %s with %s", path, response.Status)
	case into == nil:
		return nil
	}
	return json.NewDecoder(response.Body).Decode(into)
}
