package security

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/files"
)

// Files in a data directory. The state is not part of the identity file because
// earlier releases reject unknown fields there.
const (
	KeyFile   = "cluster.key"
	StateFile = "security.json"
)

// modes lists the authentication modes, weakest first.
var modes = []string{api.AuthNone, api.AuthCertificate, api.AuthToken}

// stricter returns the stronger mode. An unknown mode counts as the strongest.
func stricter(a, b string) string {
	i, k := slices.Index(modes, a), slices.Index(modes, b)
	if i < 0 || k < 0 {
		return api.AuthToken
	}
	return modes[max(i, k)]
}

// State is the security configuration stored in a data directory.
type State struct {
	Authentication string   `json:"authentication"`
	Keyed          bool     `json:"keyed,omitempty"`       // the node does not start without a key
	Authorities    []string `json:"authorities,omitempty"` // fingerprints of the required keys, the signing key first
	Seal           []byte   `json:"seal,omitempty"`        // see pki.Ring; a key file may lack it

	// Restored marks a restored directory that has not received its key yet.
	Restored bool     `json:"restored,omitempty"`
	Pending  string   `json:"pending,omitempty"` // fingerprint of a key that was being distributed
	Retired  []string `json:"retired,omitempty"` // fingerprints of keys that rotations replaced
	// Unverified is true after a restore from a source that does not record whether it had a cluster key, or
	// which one. The next key rotation clears it.
	Unverified bool `json:"unverified,omitempty"`

	Member  bool      `json:"-"` // the directory belongs to a cluster
	Gateway bool      `json:"-"` // it was never admitted, so it has not followed key rotations
	Ring    *pki.Ring `json:"-"` // the contents of KeyFile; nil if it is missing
}

// stateFile is the layout of StateFile. Earlier releases ignore the checksum, and write none.
type stateFile struct {
	State
	Checksum string `json:"checksum"`
}

func (s *State) checksum() string {
	b, _ := json.Marshal(s) // plain fields always marshal
	return fmt.Sprintf("%x", sha256.Sum256(b))
}

// Intact reports whether b is a valid StateFile.
func Intact(b []byte) bool {
	var f stateFile
	return json.Unmarshal(b, &f) == nil && slices.Contains(modes, f.Authentication) && (f.Checksum == "" || f.Checksum == f.checksum())
}

// Dir is a data directory.
type Dir struct {
	FS   files.FS
	Path string
}

// read returns a file's contents and whether it exists.
func (d Dir) read(name string) (b []byte, found bool, err error) {
	b, err = d.FS.Read(filepath.Join(d.Path, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	return b, err == nil, err
}

// write replaces a file's contents with b, unless they are already equal.
func (d Dir) write(name string, b []byte) error {
	if old, _, _ := d.read(name); bytes.Equal(old, b) {
		return nil
	}
	return d.FS.Replace(filepath.Join(d.Path, name), b)
}

// Load reads the security state. If an earlier release wrote the directory, Load derives the state from the
// identity file.
func (d Dir) Load() (State, error) {
	id, _ := bootstrap.Load(d.FS, d.Path) // bootstrap.Open refuses a damaged identity before anything listens
	s := State{Member: !id.ClusterID.IsZero()}
	if id.Joined {
		admitted, err := d.FS.Exists(filepath.Join(d.Path, "log"))
		s.Gateway = err == nil && !admitted
	}
	b, found, err := d.read(StateFile)
	switch {
	case err != nil:
		return s, err
	case found:
		if !Intact(b) || json.Unmarshal(b, &s) != nil {
			return s, fmt.Errorf("%s is damaged: copy it from another member", filepath.Join(d.Path, StateFile))
		}
	case id.Asks:
		s.Authentication, s.Keyed = api.AuthToken, true
	default: // only a restore creates a member that has never started
		s.Authentication, s.Unverified = api.AuthNone, s.Member && id.Incarnation == 0
	}
	if b, found, err = d.read(KeyFile); !found {
		return s, err
	}
	r, err := pki.ReadRing(b)
	if err != nil {
		return s, fmt.Errorf("cluster key: %s: %w. Copy it from another member", filepath.Join(d.Path, KeyFile), err)
	}
	s.Ring = &r
	return s, nil
}

// Save stores the state and its cluster key. After a crash at any point, the node can still start from the
// directory, with authentication no weaker than before.
func (d Dir) Save(s State) error {
	if s.Ring == nil {
		return d.writeState(s)
	}
	old, found, err := d.read(KeyFile)
	if err != nil {
		return err
	}
	text := []byte(s.Ring.Text())
	if found && !bytes.Equal(old, text) {
		if s.Unverified { // keep a copy of the old key, because either key may be the right one
			sum := sha256.Sum256(old)
			if err := d.write(fmt.Sprintf("%s.replaced-%x", KeyFile, sum[:4]), old); err != nil {
				return err
			}
		}
		either := s // an interim state that accepts both the old and the new key file
		either.Authorities = nil
		if err := d.writeState(either); err != nil {
			return err
		}
	}
	if err := d.write(KeyFile, text); err != nil {
		return err
	}
	return d.writeState(s)
}

func (d Dir) writeState(s State) error {
	b, err := json.MarshalIndent(stateFile{s, s.checksum()}, "", "  ")
	if err != nil {
		return err
	}
	return d.write(StateFile, append(b, '\n'))
}

// SaveRing stores the keys of a running node after they changed.
func (d Dir) SaveRing(r pki.Ring) error {
	s, err := d.Load()
	if err != nil {
		return err
	}
	s.use(&r)
	s.Unverified = false
	return d.Save(s)
}

// use records r as the data directory's cluster key ring.
func (s *State) use(r *pki.Ring) {
	s.Ring, s.Keyed, s.Authorities, s.Seal = r, true, []string{r.Authority()}, r.Seal
	s.Restored, s.Pending, s.Retired = false, "", nil
}
