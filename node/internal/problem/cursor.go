package problem

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"

	"github.com/quorate/quorate/node/api"
)

// Cursor is a position in a paginated list. Clients receive it with a MAC, so they cannot forge
// one. It does not expire and is valid on every node of the cluster.
type Cursor struct {
	Kind   string `json:"k"` // type of list
	Shard  uint32 `json:"s,omitempty"`
	After  []byte `json:"a,omitempty"` // last task ID, or the chain's hash after the last record
	Seq    uint64 `json:"q,omitempty"` // last record, or number of agents returned
	Offset int64  `json:"o,omitempty"` // offset of the next record
}

// CursorMACBytes is the length of a cursor's MAC.
const CursorMACBytes = 12

// Seal encodes the cursor with a MAC under key.
func (c Cursor) Seal(key []byte) string {
	b, err := json.Marshal(c)
	if err != nil {
		panic("node: cursor: " + err.Error()) // plain fields always marshal
	}
	return base64.RawURLEncoding.EncodeToString(append(CursorMAC(key, b), b...))
}

// OpenCursor verifies and decodes a cursor of the given kind. An empty s is the start of the list.
func OpenCursor(key []byte, kind, s string) (Cursor, error) {
	if s == "" {
		return Cursor{Kind: kind}, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(s)
	if err != nil || len(b) < CursorMACBytes || !hmac.Equal(CursorMAC(key, b[CursorMACBytes:]), b[:CursorMACBytes]) {
		return Cursor{}, BadCursor()
	}
	var c Cursor
	if json.Unmarshal(b[CursorMACBytes:], &c) != nil || c.Kind != kind {
		return Cursor{}, BadCursor()
	}
	return c, nil
}

// CursorMAC returns the MAC of b, a value that a client will send back.
func CursorMAC(key, b []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte("quorate cursor v1\x00"))
	h.Write(b)
	return h.Sum(nil)[:CursorMACBytes]
}

// PageLimit validates a page size and replaces 0 with the default.
func PageLimit(n int) (int, error) {
	switch {
	case n == 0:
		return api.DefaultPage, nil
	case n < 0 || n > api.MaxPage:
		return 0, BadLimit(n)
	}
	return n, nil
}
