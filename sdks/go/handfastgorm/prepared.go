package handfastgorm

import (
	"database/sql"
	"errors"
	"sync"

	"gorm.io/gorm"

	"handfast/internal/sqlconn"
)

// GORM has one cache of prepared statements for all its sessions. A block's transaction belongs to
// another sql.DB than the application's pool, so neither can use a statement of the other.

const callbackName = "handfast:skip_statement_cache"

var registering sync.Mutex

// keepBlocksOutOfStatementCache makes blocks send their statements as texts.
func keepBlocksOutOfStatementCache(orm *gorm.DB) error {
	registering.Lock()
	defer registering.Unlock()
	callbacks := orm.Callback()
	if callbacks.Raw().Get(callbackName) != nil {
		return nil
	}
	// The cache keeps the pool of the first session that asks for it.
	orm.Session(&gorm.Session{PrepareStmt: true})
	return errors.Join(
		callbacks.Create().Before("*").Register(callbackName, skipStatementCache),
		callbacks.Query().Before("*").Register(callbackName, skipStatementCache),
		callbacks.Update().Before("*").Register(callbackName, skipStatementCache),
		callbacks.Delete().Before("*").Register(callbackName, skipStatementCache),
		callbacks.Row().Before("*").Register(callbackName, skipStatementCache),
		callbacks.Raw().Before("*").Register(callbackName, skipStatementCache),
	)
}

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
