package handfastgorm

import (
	"database/sql"

	"gorm.io/gorm"

	"handfast/internal/sqlconn"
)

// GORM has one cache of prepared statements for all its sessions. A block's transaction belongs to
// another sql.DB than the application's pool, so neither can use a statement of the other.

// skipStatementCache makes blocks send their statements as texts.
func skipStatementCache(db *gorm.DB) {
	for prepared, ok := db.Statement.ConnPool.(*gorm.PreparedStmtTX); ok; {
		if tx, isPlain := prepared.Tx.(*sql.Tx); isPlain && isOfBlock(tx) {
			db.Statement.ConnPool = tx
		}
		prepared, ok = prepared.Tx.(*gorm.PreparedStmtTX)
	}
}

func isOfBlock(tx *sql.Tx) bool {
	pool, err := (&gorm.DB{Config: &gorm.Config{ConnPool: tx}}).DB()
	return err == nil && sqlconn.IsProxy(pool)
}
