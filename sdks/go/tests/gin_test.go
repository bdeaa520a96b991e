// The manual quotes these tests, in its page on Go.

package tests

import (
	"context"
	"crypto/rand"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gin-gonic/gin"

	"handfast"
)

// verifyToken knows tokens such as ann.1, and ann.2 after a renewal.
func verifyToken(header string) (user string) {
	if user, _, isValid := strings.Cut(header, "."); isValid {
		return user
	}
	return ""
}

func ginBank(pay, logIn gin.HandlerFunc) (http.Handler, error) {
	gin.SetMode(gin.TestMode)
	scope := rand.Text()

	userOf := func(r *http.Request) string {
		return verifyToken(r.Header.Get("Authorization")) // "" unless the token is valid
	}
	router := gin.New()
	router.POST("/login", logIn)
	private := router.Group("/", func(c *gin.Context) {
		if user := userOf(c.Request); user != "" {
			c.Set("user", user)
		} else {
			c.AbortWithStatus(http.StatusUnauthorized)
		}
	})
	private.POST("/accounts/:id/payments", pay)

	handler, err := hf.Idempotency(router, scope,
		handfast.KeyRule{Route: "POST /login", Exempt: true},
		handfast.KeyRule{
			Route: "POST /accounts/{id}/payments", KeyRequired: true,
			User: userOf, CallerRequired: true, Caller: []string{},
		},
		handfast.KeyRule{User: userOf})

	return handler, err
}

// postAs takes pairs of a header's name and its value.
func postAs(handler http.Handler, path string, headers ...string) *httptest.ResponseRecorder {
	request := httptest.NewRequest("POST", path, strings.NewReader("{}"))
	request.Header.Set("Idempotency-Key", "key")
	for at := 0; at < len(headers); at += 2 {
		request.Header.Set(headers[at], headers[at+1])
	}
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, request)
	return response
}

func payAs(handler http.Handler, token string, more ...string) *httptest.ResponseRecorder {
	return postAs(handler, "/accounts/7/payments", append(more, "Authorization", token)...)
}

func respondAnew(c *gin.Context) { c.String(http.StatusCreated, c.GetString("user")+rand.Text()) }

func TestGinPaysOnceForAUserWhoseTokenIsRenewed(t *testing.T) {
	bank := must(ginBank(respondAnew, respondAnew))
	first := payAs(bank, "ann.1")
	again := payAs(bank, "ann.2", "Cookie", "theme=dark")
	check(t, first.Code == 201 && again.Code == 201, first, again)
	check(t, again.Body.String() == first.Body.String(), first, again)
	other := payAs(bank, "bob.1")
	check(t, other.Code == 201 && strings.HasPrefix(other.Body.String(), "bob"), other)
	// The header has the user's id, but is no valid token.
	refused := payAs(bank, "ann")
	check(t, refused.Code == 400 && hasAll(refused.Body.String(), "caller_missing"), refused)
}

func TestAnExemptRouteIsPassedThrough(t *testing.T) {
	bank := must(ginBank(respondAnew, respondAnew))
	first, again := postAs(bank, "/login"), postAs(bank, "/login")
	check(t, again.Code == 201 && again.Body.String() != first.Body.String(), first, again)
	check(t, postAs(bank, "/login", "Idempotency-Key", "no key").Code == 201)
	_, err := hf.Idempotency(bank, "bank", handfast.KeyRule{Exempt: true, KeyRequired: true})
	expectMistake(t, err, "Exempt")
}

func TestGinsOwnContextFindsTheRun(t *testing.T) {
	var payments, charges int
	pay := func(c *gin.Context) {
		derived, cancel := context.WithCancel(c)
		defer cancel()
		must(handfast.KeyStep(derived, "charge", func(context.Context, string) (int, error) {
			charges++
			return charges, nil
		}))
		if payments++; payments == 1 {
			handfast.KeyRunFrom(c).SetEnd(handfast.KeyRetry)
			c.Status(http.StatusInternalServerError)
		}
	}
	logIn := func(c *gin.Context) { check(t, handfast.KeyRunFrom(c) == nil) }
	bank := must(ginBank(pay, logIn))
	check(t, payAs(bank, "ann.1").Code == 500 && payAs(bank, "ann.1").Code == 200)
	check(t, payments == 2 && charges == 1, payments, charges)
	check(t, postAs(bank, "/login").Code == 200)
}

func TestOneWarningIfARequestSucceedsWhoseUserWasNotFound(t *testing.T) {
	lines := make(logLines, 1000)
	defer log.SetOutput(log.Writer())
	log.SetOutput(lines)
	newWarnings := func() (count int) {
		for len(lines) > 0 {
			count += strings.Count(<-lines, "User must authenticate")
		}
		return count
	}
	respond := func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "wrong" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}
	postAs(behindKeys(respond, handfast.KeyRule{}), "/", "Authorization", "old")
	userOf := func(r *http.Request) string { return r.Header.Get("User") }
	handler := behindKeys(respond, handfast.KeyRule{User: userOf})
	postAs(handler, "/")
	postAs(handler, "/", "Authorization", "wrong")
	postAs(handler, "/", "Authorization", "old", "User", "ann")
	check(t, newWarnings() == 0)
	postAs(handler, "/", "Authorization", "old")
	postAs(handler, "/", "Authorization", "new")
	check(t, newWarnings() == 1)
}

func TestWithoutAUserHeadersTellCallersApart(t *testing.T) {
	handler := behindKeys(
		func(w http.ResponseWriter, _ *http.Request) { must(w.Write([]byte(rand.Text()))) },
		handfast.KeyRule{
			User:           func(r *http.Request) string { return r.Header.Get("User") },
			CallerRequired: true,
		})
	body := func(headers ...string) string { return postAs(handler, "/", headers...).Body.String() }
	first := body("Authorization", "ann")
	check(t, body("Authorization", "ann") == first)
	check(t, body("Authorization", "bob") != first && body("User", "ann") != first)
	check(t, hasAll(body(), "caller_missing", "an authenticated user"), body())
}
