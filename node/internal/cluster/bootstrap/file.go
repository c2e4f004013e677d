package bootstrap

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/node/internal/files"
)

// FileName is the name of the identity file in the data directory.
const FileName = "identity.json"

// MaxNameBytes limits node IDs and cluster names. The peer handshake encodes their length in one
// byte.
const MaxNameBytes = 255

// fileFormat is the version of the identity file. Other versions are rejected.
const fileFormat = 1

// file is the JSON layout of the identity file. The checksum is the SHA-256 of the compacted
// identity, so it tolerates reformatting but detects edits.
type file struct {
	Format   int             `json:"format"`
	Checksum string          `json:"checksum"`
	Identity json.RawMessage `json:"identity"`
}

// owned lists the subdirectories that a node creates only after it has an identity. If one of them has
// content but the identity file is missing, the data directory is damaged.
var owned = []string{"log", "state", "journal", "marks"}

func checksum(identity []byte) (string, error) {
	var b bytes.Buffer
	if err := json.Compact(&b, identity); err != nil {
		return "", err
	}
	sum := sha256.Sum256(b.Bytes())
	return hex.EncodeToString(sum[:]), nil
}

// Load reads the identity in a data directory. It returns ErrNoIdentity if the file is missing, and
// ErrCorrupt if it is invalid.
func Load(fsys files.FS, dir string) (Identity, error) {
	path := filepath.Join(dir, FileName)
	b, err := fsys.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Identity{}, fmt.Errorf("%w: %s", ErrNoIdentity, dir)
	}
	if err != nil {
		return Identity{}, fmt.Errorf("form: load: %w", err)
	}
	id, err := decode(b)
	if err != nil {
		return Identity{}, fmt.Errorf("%w: %s: %w", ErrCorrupt, path, err)
	}
	return id, nil
}

// Intact reports whether b is a valid identity file.
func Intact(b []byte) bool {
	_, err := decode(b)
	return err == nil
}

func decode(b []byte) (Identity, error) {
	var f file
	if err := strict(b, &f); err != nil {
		return Identity{}, err
	}
	if f.Format != fileFormat {
		return Identity{}, fmt.Errorf("unsupported format %d; this version reads %d", f.Format, fileFormat)
	}
	sum, err := checksum(f.Identity)
	if err != nil {
		return Identity{}, err
	}
	if sum != f.Checksum {
		return Identity{}, errors.New("checksum does not match")
	}
	var id Identity
	if err := strict(f.Identity, &id); err != nil {
		return Identity{}, err
	}
	return id, id.validate()
}

// strict decodes one JSON value, and rejects unknown fields and trailing data.
func strict(b []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return err
	}
	if _, err := d.Token(); err != io.EOF {
		return errors.New("unexpected data after the JSON value")
	}
	return nil
}

func (id *Identity) validate() error {
	switch {
	case id.RaftID == 0:
		return errors.New("raft ID is 0")
	case id.NodeID == "" || len(id.NodeID) > MaxNameBytes:
		return fmt.Errorf("node ID of %d bytes, want 1 to %d", len(id.NodeID), MaxNameBytes)
	case id.Cluster == "" || len(id.Cluster) > MaxNameBytes:
		return fmt.Errorf("cluster name of %d bytes, want 1 to %d", len(id.Cluster), MaxNameBytes)
	case id.formed() && (id.Promise != nil || len(id.Voters) == 0 || id.Shards == 0):
		return errors.New("formed, but with an open promise or without voters or shards")
	}
	return nil
}

// Save writes the identity durably. After an error the file may hold the old or the new version, so
// the process must stop.
func (id Identity) Save(fsys files.FS, dir string) error {
	if err := id.save(fsys, dir); err != nil {
		return fmt.Errorf("form: save identity: %w", err)
	}
	return nil
}

func (id Identity) save(fsys files.FS, dir string) error {
	inner, err := json.Marshal(id)
	if err != nil {
		return err
	}
	sum, err := checksum(inner)
	if err != nil {
		return err
	}
	out, err := json.MarshalIndent(file{Format: fileFormat, Checksum: sum, Identity: inner}, "", "  ")
	if err != nil {
		return err
	}
	return fsys.Replace(filepath.Join(dir, FileName), append(out, '\n'))
}

// Create writes a new identity to a data directory that has none. If nodeID is empty, it is derived
// from the raft ID.
func Create(fsys files.FS, dir, nodeID, cluster string) (Identity, error) {
	if there, err := fsys.Exists(filepath.Join(dir, FileName)); there || err != nil {
		return Identity{}, errors.Join(fmt.Errorf("form: create: %s already has an identity", dir), err)
	}
	for _, name := range owned {
		there, err := fsys.Exists(filepath.Join(dir, name))
		if err != nil {
			return Identity{}, fmt.Errorf("form: create: %w", err)
		}
		if names, err := fsys.List(filepath.Join(dir, name)); there && (err != nil || len(names) > 0) { // an empty directory may be a mount point
			return Identity{}, fmt.Errorf("%w: %s contains %s but no %s", ErrCorrupt, dir, name, FileName)
		}
	}
	id := Identity{NodeID: nodeID, RaftID: NewRaftID(), Cluster: cluster}
	if id.NodeID == "" {
		b := binary.BigEndian.AppendUint64(nil, id.RaftID)
		id.NodeID = "node-" + strings.ToLower(base32.HexEncoding.EncodeToString(b[:5]))
	}
	if err := id.validate(); err != nil {
		return Identity{}, fmt.Errorf("form: create: %w", err)
	}
	return id, id.Save(fsys, dir)
}

// NewRaftID returns a random, nonzero 62-bit ID. The chance of a collision among 1,000 nodes is 1
// in 10^13. The top bits are zero to avoid raft's reserved IDs.
func NewRaftID() uint64 {
	for {
		var b [8]byte
		_, _ = rand.Read(b[:]) // never fails
		if id := binary.BigEndian.Uint64(b[:]) >> 2; id != 0 {
			return id
		}
	}
}

func drawClusterID() ID {
	for {
		var id ID
		_, _ = rand.Read(id[:]) // never fails
		if !id.IsZero() {
			return id
		}
	}
}

// Open loads the identity, or creates one in an empty directory. It checks that nodeID and cluster match the
// stored values, increments Incarnation, and saves the result. If nodeID or cluster is empty, that check is
// skipped, but creating an identity requires a cluster name.
func Open(fsys files.FS, dir, nodeID, cluster string) (Identity, error) {
	id, err := Load(fsys, dir)
	if errors.Is(err, ErrNoIdentity) {
		id, err = Create(fsys, dir, nodeID, cluster)
	}
	if err != nil {
		return Identity{}, err
	}
	if nodeID != "" && nodeID != id.NodeID {
		return Identity{}, fmt.Errorf("%w: %s belongs to node %q, not %q", ErrNodeID, dir, id.NodeID, nodeID)
	}
	if cluster != "" && cluster != id.Cluster {
		return Identity{}, fmt.Errorf("%w: %s belongs to cluster %q, not %q", ErrCluster, dir, id.Cluster, cluster)
	}
	id.Incarnation++
	return id, id.Save(fsys, dir)
}
