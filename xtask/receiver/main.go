// The OTLP receiver of the OpenTelemetry Collector, for the tests of traces.
//
// It takes OTLP/HTTP at the first address. At the second, `GET /` answers with all that it has
// taken, as one line of OTLP/JSON for each request.
package main

import (
	"context"
	"log"
	"net/http"
	"os"
	"runtime/debug"
	"strings"
	"sync"

	"go.opentelemetry.io/collector/component/componenttest"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/consumer"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
	"go.opentelemetry.io/collector/receiver/receivertest"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	var lock sync.Mutex
	var lines []byte
	keep, err := consumer.NewTraces(func(_ context.Context, traces ptrace.Traces) error {
		line, err := (&ptrace.JSONMarshaler{}).MarshalTraces(traces)
		lock.Lock()
		defer lock.Unlock()
		lines = append(append(lines, line...), '\n')
		return err
	})
	must(err)

	ctx, factory := context.Background(), otlpreceiver.NewFactory()
	config := factory.CreateDefaultConfig()
	must(confmap.NewFromStringMap(map[string]any{
		"protocols": map[string]any{"http": map[string]any{"endpoint": os.Args[1]}},
	}).Unmarshal(config))
	settings := receivertest.NewNopSettings(factory.Type())
	receiver, err := factory.CreateTraces(ctx, settings, config, keep)
	must(err)
	must(receiver.Start(ctx, componenttest.NewNopHost()))

	http.HandleFunc("/version", func(answer http.ResponseWriter, _ *http.Request) {
		answer.Write([]byte("version " + version()))
	})
	http.HandleFunc("/", func(answer http.ResponseWriter, _ *http.Request) {
		lock.Lock()
		defer lock.Unlock()
		answer.Write(lines)
	})
	must(http.ListenAndServe(os.Args[2], nil))
}

func version() string {
	build, _ := debug.ReadBuildInfo()
	for _, module := range build.Deps {
		if strings.HasSuffix(module.Path, "/otlpreceiver") {
			return strings.TrimPrefix(module.Version, "v")
		}
	}
	return ""
}
