package tasks

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"slices"

	"github.com/quorate/quorate/node/internal/problem"
)

// Kinds of cursors. Every release accepts a cursorList, which holds only a shard and the ID of a listed task.
const (
	cursorList   = "tasks"
	cursorQuery  = "task query"
	cursorNewest = "newest tasks"
	cursorCount  = "task count"
)

// Flags of a position.
const (
	searchIsName = 1 << iota
	searchIsText
	shardSkipped // the count lacks a shard
)

// position is the content of a query's cursor.
type position struct {
	kind    string
	shard   uint32
	id      []byte // the last ID that the query has passed; nil at the start of a shard
	flags   byte
	scanned int
	counted int
}

// advance moves the position past a response of its shard.
func (p *position) advance(a *listResponse) {
	p.scanned += a.Examined
	p.id = a.Last
	if a.Last == nil {
		p.shard++
	}
}

// idCipher encrypts the ID in a cursor, because a scan may stop at a task of another fleet. An ID is one AES block.
func idCipher(cursorKey []byte) cipher.Block {
	key := sha256.Sum256(slices.Concat([]byte("task cursor\x00"), cursorKey))
	block, err := aes.NewCipher(key[:])
	if err != nil {
		panic("tasks: cursor: " + err.Error()) // the key has a valid size
	}
	return block
}

func (p *position) seal(key []byte) string {
	if p.kind == cursorList {
		return problem.Cursor{Kind: p.kind, Shard: p.shard, After: p.id}.Seal(key)
	}
	after := append([]byte{p.flags}, p.id...)
	if len(p.id) == aes.BlockSize {
		idCipher(key).Encrypt(after[1:], p.id)
	}
	return problem.Cursor{Kind: p.kind, Shard: p.shard, After: after, Seq: uint64(p.counted), Offset: int64(p.scanned)}.Seal(key)
}

func openPosition(key []byte, kind, cursor string) (position, error) {
	c, err := problem.OpenCursor(key, kind, cursor)
	p := position{kind: kind, shard: max(c.Shard, 1), counted: int(c.Seq), scanned: int(c.Offset)}
	if kind == cursorList || len(c.After) == 0 {
		p.id = c.After
		return p, err
	}
	p.flags = c.After[0]
	if id := c.After[1:]; len(id) == aes.BlockSize {
		idCipher(key).Decrypt(id, id)
		p.id = id
	}
	return p, nil
}
