package transport

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestAMissingTokenFileIsRefused(t *testing.T) {
	if new(Transport).ReadTokenFrom(filepath.Join(t.TempDir(), "token")) == nil {
		t.Error("a missing file is accepted")
	}
}

func TestAWrongAddressIsRefusedWithoutItsPassword(t *testing.T) {
	for _, urls := range []string{"", "a:7400", "http://a?b", "http://a,", "http://u:secret,b@a"} {
		if _, err := New(urls, "", 0, nil); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", urls, err)
		}
	}
}
