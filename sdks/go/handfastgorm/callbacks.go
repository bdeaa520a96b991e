package handfastgorm

import (
	"database/sql"
	"errors"
	"sync"

	"gorm.io/gorm"

	"handfast/internal/conn"
	"handfast/internal/scope"
	"handfast/internal/sqlconn"
)

const callbackName = "handfast:before_statement"

var registering sync.Mutex

// registerCallbacks lets the SDK see each statement of orm and of its sessions.
func registerCallbacks(orm *gorm.DB) error {
	registering.Lock()
	defer registering.Unlock()
	callbacks := orm.Callback()
	if callbacks.Raw().Get(callbackName) != nil {
		return nil
	}
	// The cache of prepared statements keeps the pool of the first session that asks for it.
	orm.Session(&gorm.Session{PrepareStmt: true})
	return errors.Join(
		callbacks.Create().Before("*").Register(callbackName, beforeWrite),
		callbacks.Update().Before("*").Register(callbackName, beforeWrite),
		callbacks.Delete().Before("*").Register(callbackName, beforeWrite),
		callbacks.Query().Before("*").Register(callbackName, beforeOtherStatement),
		callbacks.Row().Before("*").Register(callbackName, beforeOtherStatement),
		callbacks.Raw().Before("*").Register(callbackName, beforeOtherStatement),
	)
}

func beforeWrite(db *gorm.DB) {
	skipStatementCache(db)
	refuseEscapingWrite(db)
}

// beforeOtherStatement finds a text only after Raw or Exec. GORM builds its own queries later.
func beforeOtherStatement(db *gorm.DB) {
	skipStatementCache(db)
	if conn.IsWrite(db.Statement.SQL.String(), conn.Dialect(db.Name())) {
		refuseEscapingWrite(db)
	}
}

// refuseEscapingWrite fails a write that would commit apart from the transaction around it.
func refuseEscapingWrite(db *gorm.DB) {
	if db.DryRun || db.Error != nil {
		return
	}
	source := db
	if _, isPinned := db.Statement.ConnPool.(*sql.Conn); isPinned {
		// A connection does not tell its pool.
		source = &gorm.DB{Config: db.Config}
	}
	if pool, err := source.DB(); err == nil && !sqlconn.IsProxy(pool) {
		_ = db.AddError(scope.CheckWrite(db.Statement.Context, pool))
	}
}
