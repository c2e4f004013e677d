package merkle

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"unicode"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node/internal/files"
)

// Signer holds the node's signing key and persists the latest heads that it signed.
type Signer struct {
	cluster [16]byte
	fs      files.FS
	dir     string
	key     string // public key, in the text format of package note
	signer  note.Signer
	mu      struct {
		sync.Mutex
		last map[uint32]proof.Head
	}
}

// ErrInconsistent means that a checkpoint does not belong to the log that this node signed before.
var ErrInconsistent = errors.New("the checkpoint is inconsistent with the log that this node signed before")

// lastHead is the encoding of a Head in the file "signed".
type lastHead struct {
	Shard uint32 `json:"shard"`
	Size  uint64 `json:"size"`
	Root  []byte `json:"root"`
}

// errDamaged means that the key file or the file of signed heads cannot be parsed.
var errDamaged = errors.New("damaged")

// OpenSigner loads the node's key from dir, or generates one on first start. The key name is
// derived from the node ID, replacing characters that package note forbids. If the key or its
// record of signed heads is damaged, OpenSigner moves both aside and generates a new key.
func OpenSigner(fs files.FS, dir, nodeID string, raftID uint64, cluster [16]byte) (*Signer, error) {
	s, err := openSigner(fs, dir, nodeID, raftID, cluster)
	if !errors.Is(err, errDamaged) {
		return s, err
	}
	for _, name := range []string{"key", "signed"} { // key first: a key must never outlive its record of signed heads
		path := filepath.Join(dir, name)
		if merr := fs.Rename(path, path+".damaged"); merr != nil && !errors.Is(merr, os.ErrNotExist) {
			return nil, errors.Join(err, merr)
		}
	}
	return openSigner(fs, dir, nodeID, raftID, cluster)
}

func openSigner(fs files.FS, dir, nodeID string, raftID uint64, cluster [16]byte) (*Signer, error) {
	s := &Signer{cluster: cluster, fs: fs, dir: dir}
	s.mu.last = map[uint32]proof.Head{}
	path := filepath.Join(dir, "key")
	b, err := fs.Read(path)
	if errors.Is(err, os.ErrNotExist) {
		if b, err = newKey(nodeID, raftID); err == nil {
			err = fs.Replace(path, b)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("audit log: key: %w", err)
	}
	private, public, ok := strings.Cut(strings.TrimSpace(string(b)), "\n")
	if !ok {
		return nil, fmt.Errorf("audit log: key: %s: %w", path, errDamaged)
	}
	if s.signer, err = note.NewSigner(private); err != nil {
		return nil, fmt.Errorf("audit log: key: %s: %w: %w", path, errDamaged, err)
	}
	s.key = public
	if v, err := note.NewVerifier(public); err != nil || v.KeyHash() != s.signer.KeyHash() || v.Name() != s.signer.Name() {
		return nil, fmt.Errorf("audit log: key: %s: the public and private keys do not match: %w", path, errDamaged)
	}
	return s, s.readLast()
}

func newKey(nodeID string, raftID uint64) ([]byte, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	clean := strings.Map(func(r rune) rune {
		if r == '+' || unicode.IsSpace(r) || !unicode.IsPrint(r) {
			return '-'
		}
		return r
	}, nodeID)
	vkey, err := note.NewEd25519VerifierKey(fmt.Sprintf("%s.%016x", clean, raftID), public)
	if err != nil {
		return nil, err
	}
	parts := strings.SplitN(vkey, "+", 3) // name, id, key
	head := parts[0] + "+" + parts[1]
	seed := base64.StdEncoding.EncodeToString(append([]byte{1}, private.Seed()...))
	return []byte("PRIVATE+KEY+" + head + "+" + seed + "\n" + vkey + "\n"), nil
}

// Key returns the public key in the form name+id+key.
func (s *Signer) Key() string { return s.key }

func (s *Signer) readLast() error {
	path := filepath.Join(s.dir, "signed")
	b, err := s.fs.Read(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("audit log: reading the signed heads: %w", err)
	}
	var list []lastHead
	if err := json.Unmarshal(b, &list); err != nil {
		return fmt.Errorf("audit log: reading the signed heads: %s: %w: %w", path, errDamaged, err)
	}
	for _, h := range list {
		if len(h.Root) != tlog.HashSize {
			return fmt.Errorf("audit log: reading the signed heads: %s: %w", path, errDamaged)
		}
		s.mu.last[h.Shard] = proof.Head{Shard: h.Shard, Size: h.Size, Root: tlog.Hash(h.Root)}
	}
	return nil
}

// Last returns the largest signed head of each shard.
func (s *Signer) Last() []proof.Head {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.LastLocked()
}

// LastLocked is like Last, for use inside a [ConsistencyCheck] callback, where Sign holds the lock.
func (s *Signer) LastLocked() []proof.Head {
	var out []proof.Head
	for _, h := range s.mu.last {
		out = append(out, h)
	}
	return out
}

// ConsistencyCheck returns nil if the two tree heads belong to the same log, as shown by a local tree or a
// supplied proof.
type ConsistencyCheck func(last, head proof.Head) error

// Sign signs a checkpoint's text if the callback agrees returns nil for each of its tree heads. It persists
// the heads and then returns the signature line.
func (s *Signer) Sign(text string, agrees ConsistencyCheck) (string, error) {
	c, err := proof.ParseCheckpoint(text)
	if err != nil {
		return "", fmt.Errorf("audit log: %w", err)
	}
	if c.Cluster != s.cluster {
		return "", fmt.Errorf("audit log: the checkpoint belongs to cluster %x: %w", c.Cluster, ErrInconsistent)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[uint32]proof.Head{}
	for shard, h := range s.mu.last { // keep the shards that this checkpoint omits
		next[shard] = h
	}
	changed := false
	for _, h := range c.Shards {
		last, ok := next[h.Shard]
		if !ok {
			last = proof.Head{Shard: h.Shard, Root: proof.EmptyRoot}
		}
		if err := agrees(last, h); err != nil {
			return "", fmt.Errorf("audit log: shard %d, size %d after %d: %w", h.Shard, h.Size, last.Size, err)
		}
		if !ok || h.Size > last.Size {
			next[h.Shard], changed = h, true
		}
	}
	if changed {
		if err := s.writeLast(next); err != nil {
			return "", err
		}
		s.mu.last = next
	}
	signed, err := note.Sign(&note.Note{Text: text}, s.signer)
	if err != nil {
		return "", fmt.Errorf("audit log: %w", err)
	}
	return string(bytes.TrimPrefix(signed, []byte(text+"\n"))), nil
}

// Adopt continues from a head that the signer cannot connect to its last one, because the hashes between them were
// pruned. The caller must have verified that a majority of the nodes signed it.
func (s *Signer) Adopt(h proof.Head) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h.Size <= s.mu.last[h.Shard].Size {
		return nil
	}
	next := maps.Clone(s.mu.last)
	next[h.Shard] = h
	if err := s.writeLast(next); err != nil {
		return err
	}
	s.mu.last = next
	return nil
}

func (s *Signer) writeLast(heads map[uint32]proof.Head) error {
	list := []lastHead{}
	for _, h := range heads {
		list = append(list, lastHead{h.Shard, h.Size, h.Root[:]})
	}
	b, err := json.Marshal(list)
	if err == nil {
		err = s.fs.Overwrite(filepath.Join(s.dir, "signed"), append(b, '\n'), files.SectorBytes)
	}
	if err != nil {
		return fmt.Errorf("audit log: saving the signed heads: %w", err)
	}
	return nil
}
