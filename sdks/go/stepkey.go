package handfast

import (
	"crypto/sha256"
	"fmt"
)

// UUIDKey returns a UUID that is the same in all attempts of the branch and, unlike Key, also in
// its undo. It is the UUIDKey that a saga's function would get in its [SagaCall].
func (c *ServiceCall) UUIDKey() string { return uuidOf([]byte(c.branchKey()), 4) }

func (c *ServiceCall) branchKey() string { return c.GID + "/" + c.Branch }

// uuidOf returns a UUID from the digest of the data, which all SDKs compute alike.
func uuidOf(data []byte, version byte) string {
	id := sha256.Sum256(data)
	id[6] = id[6]&0x0f | version<<4
	id[8] = id[8]&0x3f | 0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16])
}
