package handfast

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

var errNoKey = mistake("the call has no `key`, because the node is older than this SDK: " +
	"upgrade all nodes first")

// UUIDKey returns a UUID that is the same in all attempts of the branch and, unlike Key, also in
// its undo.
func (c *ServiceCall) UUIDKey() string { return uuidOf([]byte(c.plainKey()), 4) }

// plainKey is the function's key in a version that was stored without an edition.
func (c *ServiceCall) plainKey() string { return c.GID + "/" + c.Branch }

func (c *ServiceCall) hasPlainKey() bool { return c.functionKey == c.plainKey() }

// keyOnRoute returns the function's key, whose kind shows in the form of Idempotency-Key.
func (c *ServiceCall) keyOnRoute() string {
	if strings.HasPrefix(c.Key, c.Branch+"/") {
		return c.plainKey()
	}
	return c.UUIDKey()
}

// uuidOf returns a UUID from the digest of the data, which all SDKs compute alike.
func uuidOf(data []byte, version byte) string {
	id := sha256.Sum256(data)
	id[6] = id[6]&0x0f | version<<4
	id[8] = id[8]&0x3f | 0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16])
}
