package handfastgorm

import (
	"errors"
	"fmt"

	"gorm.io/gorm"

	"handfast/internal/conn"
	"handfast/internal/outboxtable"
)

func init() { outboxtable.Register(adaptForOutbox) }

// adaptForOutbox has nothing to flush, because GORM sends each statement at once.
func adaptForOutbox(db any) (outboxtable.Table, error) {
	orm, ok := db.(*gorm.DB)
	if !ok {
		return nil, nil
	}
	if orm.Error != nil {
		return nil, fmt.Errorf("handfast: this *gorm.DB has failed before: %w", orm.Error)
	}
	if orm.DryRun {
		return nil, errors.New("handfast: this *gorm.DB is a DryRun: give one that runs statements")
	}
	dialect := conn.Dialect(orm.Name())
	if dialect != conn.Postgres && dialect != conn.MySQL {
		return nil, fmt.Errorf("handfast: PostgreSQL, MariaDB or MySQL is needed, not %s", dialect)
	}
	return outboxtable.SQL{Handle: withoutCache(orm.Statement.ConnPool), Dialect: dialect}, nil
}

// withoutCache goes past GORM's prepared statements, which a pooler may not keep.
func withoutCache(pool gorm.ConnPool) gorm.ConnPool {
	switch cached := pool.(type) {
	case *gorm.PreparedStmtTX:
		return withoutCache(cached.Tx)
	case *gorm.PreparedStmtDB:
		return withoutCache(cached.ConnPool)
	}
	return pool
}
