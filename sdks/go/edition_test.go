package handfast

import (
	"testing"
	"time"
)

func TestAWorkersOptionWinsOverTheEdition(t *testing.T) {
	for _, test := range []struct {
		edition int
		config  WorkerConfig
		keptFor time.Duration
	}{
		{0, WorkerConfig{}, 0},
		{2027, WorkerConfig{}, 72 * time.Hour},
		{2027, WorkerConfig{RemoveBarrierRowsAfter: time.Hour}, time.Hour},
		{2027, WorkerConfig{KeepBarrierRows: true}, 0},
	} {
		client, err := New(Config{URL: "http://127.0.0.1:7400", Edition: test.edition})
		if err != nil {
			t.Fatal(err)
		}
		if keptFor := client.Worker(test.config).rowsKeptFor(); keptFor != test.keptFor {
			t.Errorf("%+v keeps rows for %s", test, keptFor)
		}
	}
}
