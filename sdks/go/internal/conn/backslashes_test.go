package conn

import (
	"context"
	"testing"
)

type settingServer struct {
	Raw
	setting string
	queries int
}

func (s *settingServer) Scan(_ context.Context, _ string, _ []any, into ...any) error {
	s.queries++
	*into[0].(*string) = s.setting
	return nil
}

func TestTheServersSettingDecidesOnlyAnAmbiguousText(t *testing.T) {
	for _, one := range []struct {
		dialect      Dialect
		setting, sql string
		isSent       bool
		queries      int
	}{
		{Postgres, "on", `SELECT '\''; ROLLBACK --'`, true, 1},
		{Postgres, "off", `SELECT '\''; ROLLBACK --'`, false, 1},
		{Postgres, "off", `SELECT 'a\''; SELECT 1`, true, 0},
		{MySQL, "", `SELECT 'a\'; ROLLBACK -- '`, true, 1},
		{MySQL, "ANSI,NO_BACKSLASH_ESCAPES", `SELECT 'a\'; ROLLBACK -- '`, false, 1},
	} {
		server, isSent := &settingServer{setting: one.setting}, false
		err := NewGuard(server, one.dialect).Run(t.Context(), one.sql, func() error {
			isSent = true
			return nil
		})
		if isSent != one.isSent || (err == nil) != isSent || server.queries != one.queries {
			t.Errorf("%v: sent %v after %d queries: %v", one, isSent, server.queries, err)
		}
	}
}
