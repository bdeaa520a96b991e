package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	random "math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"handfast"
)

type (
	parcel struct {
		Tags   []string
		Prices map[int][]uint64
		Label  []byte
		Notes  []string `json:"notes,omitempty"`
		Weight float64
		Opens  time.Duration
		At     time.Time
		Inner  *parcel
	}
	booking struct {
		ID     string `json:"id,omitempty"`
		Day    string `json:"day,omitempty"`
		Room   string `json:"room,omitempty"`
		Nights []int  `json:"nights"`
	}
	masked string
)

func (b *booking) UnmarshalJSON(text []byte) error {
	type plain booking
	*b = booking{ID: rand.Text(), Day: time.Now().Format(time.DateOnly), Room: "single"}
	return json.Unmarshal(text, (*plain)(b))
}

func (masked) MarshalText() ([]byte, error) { return []byte("***"), nil }

func sagaOf[In any]() (saga *handfast.Saga[In], name string) {
	name = rand.Text()
	config := handfast.SagaConfig{Name: name, Version: 1, Resource: "shop", Prefix: "/" + name}
	return handfast.NewSaga[In](config), name
}

// echo serves a saga that commits. Seen gets its input twice, and then as an output.
func echo[In any](t *testing.T, list string) (_ *handfast.Saga[In], name string, seen chan In) {
	saga, name := sagaOf[In]()
	seen = make(chan In, 6)
	first := handfast.TransactionStep(saga, postgres.Database,
		branch{Name: "first", Compensation: "none"},
		func(_ context.Context, _ *sql.Tx, call *handfast.SagaCall[In]) (In, error) {
			seen <- call.Input
			return call.Input, nil
		}, nil)
	handfast.TransactionStep(saga, postgres.Database, branch{Name: "second", Compensation: "none"},
		func(_ context.Context, _ *sql.Tx, call *handfast.SagaCall[In]) (any, error) {
			output, _ := first.Get(call)
			seen <- call.Input
			seen <- output
			return nil, nil
		}, nil, first)
	for _, root := range []string{"input", "first"} {
		branch := handfast.Branch{Name: "each-" + root, ForEach: root + "." + list}
		branch.Compensation = "none"
		handfast.TransactionStep(saga, postgres.Database, branch,
			func(context.Context, *sql.Tx, *handfast.SagaCall[In]) (any, error) { return nil, nil },
			nil)
	}
	sagas := must(service.Sagas(saga))
	mux.Handle("/"+name+"/", sagas)
	must(sagas.Register(t.Context(), hf))
	return saga, name, seen
}

// randomParcel returns a value, and what arrives: the same, without nil slices and maps.
func randomParcel(dice *random.Rand, depth int) (given, arriving parcel) {
	given = parcel{
		Weight: dice.NormFloat64() * math.Pow10(dice.IntN(60)-30),
		Opens:  time.Duration(dice.Int64()),
		At:     time.Unix(dice.Int64N(1<<32), dice.Int64N(1e9)).UTC(),
	}
	arriving = given
	arriving.Tags, arriving.Prices, arriving.Label = []string{}, map[int][]uint64{}, []byte{}
	if dice.IntN(2) == 0 {
		price, tags := dice.Uint64(), []string{"", "{{gid}} é😀"}
		given.Tags, given.Prices = tags, map[int][]uint64{-1: nil, 2: {price}}
		arriving.Tags, arriving.Prices = tags, map[int][]uint64{-1: {}, 2: {price}}
		given.Label = []byte{0xff, byte(price)}
		arriving.Label = given.Label
	}
	if depth < 2 && dice.IntN(2) == 0 {
		inner, arrivingInner := randomParcel(dice, depth+1)
		given.Inner, arriving.Inner = &inner, &arrivingInner
	}
	return given, arriving
}

func TestRandomValuesArriveUnchanged(t *testing.T) {
	saga, name, seen := echo[parcel](t, "Tags")
	dice := random.New(random.NewPCG(7, 2))
	for round := range 12 {
		given, expected := randomParcel(dice, 0)
		must(saga.Run(t.Context(), hf, fmt.Sprint(name, round), given))
		for range 3 {
			if found := <-seen; !reflect.DeepEqual(found, expected) {
				t.Fatalf("%#v arrives as %#v", expected, found)
			}
		}
	}
}

func TestARunHasOneValueForEachDefault(t *testing.T) {
	saga, name, seen := echo[booking](t, "nights")
	for range 2 {
		must(saga.Run(t.Context(), hf, name, booking{}))
	}
	if first := <-seen; first.ID == "" || (<-seen).ID != first.ID || (<-seen).ID != first.ID {
		t.Error("the functions got different defaults")
	}
	_, err := saga.Run(t.Context(), hf, name, booking{Room: "double"})
	problem, ok := errors.AsType[*handfast.ProblemError](err)
	if !ok || problem.Code != "other_content" {
		t.Error(err)
	}
	input := map[string]any{"day": "2030-01-02", "nights": []int{}}
	_, err = hf.RunSaga(t.Context(), handfast.SagaRun{Name: name, Input: input})
	aborted, ok := errors.AsType[*handfast.AbortedError](err)
	check(t, ok && strings.Contains(string(aborted.Body), "`input.id` is made"), err)
	if len(seen) > 0 {
		t.Error("a function has run")
	}
}

type stay struct {
	Start  time.Time `json:"start"`
	End    time.Time `json:"end,omitzero"`
	Nights []int     `json:"nights"`
}

func (s *stay) UnmarshalJSON(text []byte) error {
	type plain stay
	err := json.Unmarshal(text, (*plain)(s))
	if s.End.IsZero() {
		s.End = s.Start.AddDate(0, 0, 7)
	}
	return err
}

func TestADefaultCanFollowFromTheInput(t *testing.T) {
	saga, name, seen := echo[stay](t, "nights")
	start := time.Now().UTC()
	input := map[string]any{"start": start, "nights": []int{}}
	must(hf.RunSaga(t.Context(), handfast.SagaRun{Name: name, Input: input}))
	must(saga.Run(t.Context(), hf, name, stay{Start: start}))
	for range 3 {
		if found := <-seen; !found.End.Equal(start.AddDate(0, 0, 7)) {
			t.Error(found)
		}
	}
}

func addZero[Out any](saga *handfast.Saga[struct{}], name string) {
	handfast.TransactionStep(saga, postgres.Database, branch{Name: name, Compensation: "none"},
		func(context.Context, *sql.Tx, *handfast.SagaCall[struct{}]) (zero Out, _ error) {
			return zero, nil
		}, nil)
}

func TestNilIsNothingOrAnEmptyList(t *testing.T) {
	saga, name := sagaOf[struct{}]()
	addZero[map[string]int](saga, "row")
	addZero[[]int](saga, "rows")
	paid := handfast.Branch{Name: "paid", Kind: handfast.Wait, Signal: "paid"}
	handfast.AddBranch[any](saga, paid)
	that := "ran(row) && row == null && rows == [] && paid.Tags == []"
	check := handfast.Branch{Name: "check", Kind: handfast.Wait}
	check.Require.That = that
	handfast.AddBranch[any](saga, check)
	sagas := must(service.Sagas(saga))
	mux.Handle("/"+name+"/", sagas)
	must(sagas.Register(t.Context(), hf))
	must(saga.Start(t.Context(), hf, name, struct{}{}))
	must(hf.Signal(t.Context(), name, "paid", parcel{}))
	must(saga.Run(t.Context(), hf, name, struct{}{}))
}

func expectRefusal[It any](t *testing.T, it It, expected string) {
	saga, _ := sagaOf[struct{ It It }]()
	_, err := saga.Start(t.Context(), hf, "", struct{ It It }{it})
	if err == nil || !strings.Contains(err.Error(), expected) {
		t.Errorf("%T: %v", it, err)
	}
}

func TestAValueThatWouldChangeIsRefusedWithItsName(t *testing.T) {
	type hidden struct {
		Pin    string `json:"-"`
		amount int
	}
	expectRefusal(t, hidden{Pin: "1"}, "`input.It.Pin`")
	expectRefusal(t, []hidden{{}, {amount: 1}}, "`input.It.1.amount`")
	expectRefusal(t, masked("secret"), "`input.It`")
	expectRefusal(t, "\xff", "`input.It`")
	expectRefusal(t, []float64{math.NaN()}, "`input.It.0`")
	expectRefusal[fmt.Stringer](t, time.Second, "`input.It` is the interface")
	expectRefusal(t, map[float64]int{}, "the keys of `input.It`")
}

func TestLongNumbersArriveWithAllDigits(t *testing.T) {
	type payment struct {
		Amount json.Number
		Count  *big.Int
		Lines  []int
	}
	saga, name, seen := echo[payment](t, "Lines")
	sent := payment{"99999999999999.99", new(big.Int).Lsh(big.NewInt(3), 99), []int{}}
	if _, err := saga.Run(t.Context(), hf, name, sent); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		found := <-seen
		check(t, found.Amount == sent.Amount && found.Count.Cmp(sent.Count) == 0, found)
	}
}
