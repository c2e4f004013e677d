package snapshot

import (
	"context"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/git"
)

const (
	refPrefix    = "refs/quorate/snapshots/"
	linkedPrefix = "worktree-"
)

// repository runs git in the top level of a working tree.
type repository struct {
	ctx  context.Context
	root string
	hash func() hash.Hash // of the object format; see blobID
	refs string           // prefix of the tree's snapshot refs
}

func open(ctx context.Context, root string) (*repository, error) {
	root, err := filepath.EvalSymlinks(root)
	if err != nil {
		return nil, err
	}
	// Linked worktrees share refs, so that a snapshot outlives its worktree. The name does not depend on the
	// tree's location, so that the snapshots follow a repository that is moved.
	name := "main"
	if link, err := os.ReadFile(filepath.Join(root, ".git")); err == nil {
		if dir := strings.TrimSpace(string(link)); filepath.Base(filepath.Dir(dir)) == "worktrees" {
			name = linkedPrefix + filepath.Base(dir)
		}
	}
	return &repository{ctx: ctx, root: root, refs: refPrefix + name + "/"}, nil
}

// settings keeps the user's hooks from running for hidden refs, and makes snapshots durable and fast.
var settings = []string{"core.hooksPath=" + os.DevNull, "core.fsync=objects,reference", "core.compression=1"}

func (r *repository) git(input string, args ...string) (string, error) {
	out, err := git.Options{Dir: r.root, Config: settings, Stdin: input}.Run(r.ctx, args...)
	if err != nil {
		return "", err
	}
	return out, nil
}

// quote returns a path in git's C-style quotes.
func quote(path string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`).Replace(path) + `"`
}

// blobID returns the ID that git gives to a blob.
func (r *repository) blobID(content []byte) string {
	h := r.hash()
	h.Write(fmt.Appendf(nil, "blob %d\x00", len(content)))
	h.Write(content)
	return hex.EncodeToString(h.Sum(nil))
}

// detectHash sets the object format, from the ID of HEAD if there is one.
func (r *repository) detectHash(head string) (err error) {
	format := ""
	if head == "" {
		format, err = r.git("", "rev-parse", "--show-object-format")
	}
	if r.hash = sha1.New; len(head) == 2*sha256.Size || strings.HasPrefix(format, "sha256") {
		r.hash = sha256.New
	}
	return err
}

// abandoned returns the refs of removed worktrees that were saved before the given time. It returns none if it
// cannot tell.
func (r *repository) abandoned(before time.Time) (refs []string) {
	common, err := r.git("", "rev-parse", "--path-format=absolute", "--git-common-dir")
	if err != nil {
		return nil
	}
	out, _ := r.git("", "for-each-ref", "--format=%(refname) %(committerdate:unix)", refPrefix+linkedPrefix+"*/*")
	for line := range strings.Lines(out) {
		ref, date, _ := strings.Cut(strings.TrimSpace(line), " ")
		name := strings.TrimPrefix(path.Dir(ref), refPrefix+linkedPrefix)
		_, missing := os.Stat(filepath.Join(strings.TrimRight(common, "\r\n"), "worktrees", name))
		if seconds, err := strconv.ParseInt(date, 10, 64); err == nil && seconds < before.Unix() && os.IsNotExist(missing) {
			refs = append(refs, ref)
		}
	}
	return refs
}
