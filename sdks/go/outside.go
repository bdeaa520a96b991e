package handfast

import (
	"context"

	"handfast/internal/scope"
)

// OutsideTransaction returns a context for work that must take effect even if the surrounding
// block, handler or step rolls back, and that a retry may repeat. Without it, the SDK refuses to
// start a saga in a block, and refuses a write by GORM or [Database.Fenced] that would commit by
// itself. Requests with this context do not join the transaction. It ends when ctx does.
func OutsideTransaction(ctx context.Context) context.Context {
	return scope.Outside(context.WithValue(ctx, txKey{}, (*Tx)(nil)))
}

func refuseStartInBlock(ctx context.Context, saga string) error {
	if !scope.IsInBlock(ctx) {
		return nil
	}
	return mistake("the saga `%s` is started inside a transaction, and would run even if that "+
		"aborts: to start it with the commit, use Tx.StartSaga, Saga.StartIn or "+
		"Client.WithCommit; to start it at once, pass the context from OutsideTransaction", saga)
}
