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
	mainTree     = "main"
	linkedPrefix = "worktree-"
)

// repository runs git in the top level of a working tree.
type repository struct {
	ctx    context.Context
	root   string
	hash   func() hash.Hash // of the object format; see blobID
	refs   string           // prefix of the tree's snapshot refs
	common string           // the git directory that all worktrees share

	reserved []string        // see Save
	nested   map[Path]string // as in Snapshot, from the latest scan
}

func open(ctx context.Context, root string) (*repository, error) {
	root, err := filepath.EvalSymlinks(root)
	if err != nil {
		return nil, err
	}
	r := &repository{ctx: ctx, root: root, hash: sha1.New, refs: refPrefix + treeName(root) + "/"}
	out, err := git.Output(ctx, root, "rev-parse", "--show-object-format", "--path-format=absolute", "--git-common-dir")
	if err != nil {
		return nil, err
	}
	format, common, _ := strings.Cut(out, "\n")
	r.common = git.SharedDir(common)
	if format == "sha256" {
		r.hash = sha256.New
	}
	if err := r.createStore(format); err != nil {
		return nil, err
	}
	_ = r.migrate() // it may collide with another process; the next call catches up
	return r, nil
}

// treeName names a working tree in refs. Linked worktrees share the store, so that a snapshot outlives its worktree.
// The name does not depend on the tree's location, so that the snapshots follow a repository that is moved.
func treeName(root string) string {
	link, _ := os.ReadFile(filepath.Join(root, ".git")) // usually a directory
	if dir := strings.TrimSpace(string(link)); filepath.Base(filepath.Dir(dir)) == "worktrees" {
		return linkedPrefix + filepath.Base(dir)
	}
	return mainTree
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

// abandoned returns the refs of removed worktrees that were saved before the given time. It returns none if it
// cannot tell.
func (r *repository) abandoned(before time.Time) (refs []string) {
	out, _ := r.store("", "for-each-ref", "--format=%(refname) %(committerdate:unix)", refPrefix+linkedPrefix+"*/*")
	for line := range strings.Lines(out) {
		ref, date, _ := strings.Cut(strings.TrimSpace(line), " ")
		name := strings.TrimPrefix(path.Dir(ref), refPrefix+linkedPrefix)
		_, missing := os.Stat(filepath.Join(r.common, "worktrees", name))
		if seconds, err := strconv.ParseInt(date, 10, 64); err == nil && seconds < before.Unix() && os.IsNotExist(missing) {
			refs = append(refs, ref)
		}
	}
	return refs
}
