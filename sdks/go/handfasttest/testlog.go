package handfasttest

import (
	"io"
	"strings"
	"testing"
)

// outputOf returns a writer into the test's log. Before Go 1.25, a test has none of its own.
func outputOf(t testing.TB) io.Writer {
	if newer, ok := t.(interface{ Output() io.Writer }); ok {
		return newer.Output()
	}
	return testLog{t}
}

type testLog struct{ t testing.TB }

func (l testLog) Write(line []byte) (int, error) {
	l.t.Log(strings.TrimSuffix(string(line), "\n"))
	return len(line), nil
}
