package handfast

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestTheManualsSignatureFitsOnlyAsItWasSent(t *testing.T) {
	secrets := []string{"a newer secret, 1", "0123456789abcdef"}
	service, _ := NewService(ServiceConfig{Secrets: secrets})
	parts := []string{
		"POST", "/shop/bookings?room=7", "order-42", "hf1_bank_1_2s_0", "do", "3", `{"room":7}`,
		"t=1700000000,v1=9b96c3d51610c3be150990058d3b2001c4d8f81d33acab1d48b51fb7550bb927",
	}
	fits := func(after time.Duration) bool {
		request := httptest.NewRequest("POST", "/", nil)
		request.Method, request.RequestURI = parts[0], parts[1]
		for at, name := range strings.Fields("Transaction Branch Call Attempt Body Signature") {
			request.Header.Set("Handfast-"+name, parts[at+2])
		}
		now := time.Unix(17e8, 0).Add(after)
		return service.checkSignature(request, []byte(parts[6]), now) == ""
	}
	if !fits(time.Minute) || fits(6*time.Minute) || fits(-6*time.Minute) {
		t.Error("the signature must fit for five minutes")
	}
	random := rand.New(rand.NewPCG(3, 4))
	for range 2000 {
		at := random.IntN(len(parts))
		original, changed := parts[at], []byte(parts[at])
		changed[random.IntN(len(changed))] ^= byte(1 + random.IntN(31))
		if parts[at] = string(changed); fits(0) {
			t.Errorf("%q passes for %q", changed, original)
		}
		parts[at] = original
	}
}

func TestAServiceNeedsASecretOrAnExplicitWaiver(t *testing.T) {
	both := ServiceConfig{Secrets: []string{"0123456789abcdef"}, Unsigned: true}
	for _, config := range []ServiceConfig{{}, {Secrets: []string{""}}, both} {
		if _, err := NewService(config); err == nil {
			t.Errorf("%v is accepted", config)
		}
	}
}

func TestABlankSecretOrAPlaceholderIsNeverAKey(t *testing.T) {
	var table struct{ Short, Unset, Valid []string }
	text, _ := os.ReadFile("../conformance/secrets.json")
	if err := json.Unmarshal(text, &table); err != nil {
		t.Fatal(err)
	}
	for _, unset := range slices.Concat(table.Short, table.Unset) {
		if _, err := NewService(ServiceConfig{Secrets: []string{unset}}); err == nil {
			t.Errorf("%q is accepted", unset)
		}
	}
	var log strings.Builder
	service, err := NewService(ServiceConfig{
		Secrets: slices.Concat(table.Unset, table.Valid),
		Logger:  slog.New(slog.NewTextHandler(&log, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	keys := service.config.Secrets
	if !slices.Equal(keys, table.Valid) || !strings.Contains(log.String(), "is left out") {
		t.Errorf("the keys are %q, and the log is %q", keys, log.String())
	}
}

func TestAnyFenceIsReadFromItsHeader(t *testing.T) {
	random, signs := rand.New(rand.NewPCG(5, 6)), []rune(`a/"\;%= é`)
	for range 2000 {
		fence := Fence{Token: 1 + random.Int64N(fenceTokenMax)}
		for range 1 + random.IntN(8) {
			fence.Lock += string(signs[random.IntN(len(signs))])
		}
		name := `"` + strings.NewReplacer(`"`, `\"`, `\`, `\\`).Replace(fence.Lock)
		if strings.Contains(name, "é") {
			name = `%"` + url.PathEscape(fence.Lock)
		}
		header := fmt.Sprintf(`%s";token="%d"`, name, fence.Token)
		if read, err := parseFence(header); read != fence {
			t.Fatalf("%s is read as %v, %v", header, read, err)
		}
		if read, err := parseFence(header[:random.IntN(len(header))]); err == nil {
			t.Fatalf("a part of %s is read as %v", header, read)
		}
	}
}

func TestOnlyListedServicesGetATicket(t *testing.T) {
	transport, _ := JoinTransport(nil, "http://ledger:8001", "https://shop/stock/")
	for address, isListed := range map[string]bool{
		"http://ledger:8001/debit":   true,
		"https://SHOP:443/stock":     true,
		"https://shop/stock/7":       true,
		"http://ledger:8002/debit":   false,
		"http://ledger/":             false,
		"http://shop/stock/7":        false,
		"https://shop/stocks":        false,
		"https://shop/stock/../mail": false,
		"https://shop.b/stock":       false,
	} {
		parsed, _ := url.Parse(address)
		if transport.(*joinTransport).isListed(parsed) != isListed {
			t.Errorf("%s: expected %t", address, isListed)
		}
	}
}
