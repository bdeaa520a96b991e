package handfastpgx

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"handfast/internal/conn"
)

// With so many, the cache takes no more statements of the application.
const statementsMax = 64

const cacheKey = "handfast.statements"

// statementCache has the prepared statements of one connection. Only a pgx.Batch could use pgx's
// own, and that closes the connection if an argument does not fit its parameter.
type statementCache struct {
	real *pgconn.PgConn
	// A value is nil if its statement must be prepared again.
	byText map[string]*pgconn.StatementDescription
	// That of the last begin, unless it has failed.
	begunTemplate any
}

func (p *pinned) cache() *statementCache {
	real := p.real.PgConn()
	cache, ok := real.CustomData()[cacheKey].(*statementCache)
	if !ok {
		cache = &statementCache{real: real, byText: map[string]*pgconn.StatementDescription{}}
		real.CustomData()[cacheKey] = cache
	}
	return cache
}

func (c *statementCache) hasRoomFor(text string) bool {
	_, isKnown := c.byText[text]
	return isKnown || len(c.byText) < statementsMax
}

func (c *statementCache) prepare(
	ctx context.Context, text string,
) (*pgconn.StatementDescription, error) {
	statement, mayExist := c.byText[text]
	if statement != nil {
		return statement, nil
	}
	// Behind a pooler, a name that others also use must mean the same.
	name := fmt.Sprintf("handfast_%.24x", sha256.Sum256([]byte(text)))
	if mayExist {
		if err := c.real.Deallocate(ctx, name); err != nil {
			return nil, err
		}
	}
	statement, err := c.real.Prepare(ctx, name, text, nil)
	c.byText[text] = statement
	return statement, err
}

func (c *statementCache) outdate(text string) {
	if c.byText[text] != nil {
		c.byText[text] = nil
	}
}

func (c *statementCache) outdateAll() {
	for text := range c.byText {
		c.outdate(text)
	}
}

func (c *statementCache) batchOf(ctx context.Context, all []conn.Bound) (*pgconn.Batch, error) {
	batch := &pgconn.Batch{}
	for _, bound := range all {
		params := make([][]byte, len(bound.Params))
		for at, param := range bound.Params {
			params[at] = []byte(param)
		}
		if !bound.IsReused {
			batch.ExecParams(bound.Text, params, nil, nil, nil)
			continue
		}
		statement, err := c.prepare(ctx, bound.Text)
		if err != nil {
			return nil, err
		}
		batch.ExecStatement(statement, params, nil, nil)
	}
	return batch, nil
}
