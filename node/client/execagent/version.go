package execagent

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
)

const (
	maxSourceFiles  = 10_000      // in all of Config.Sources
	versionInterval = time.Second // how often an idle agent checks its files
)

var (
	scriptName  = regexp.MustCompile(`(?i)\.(sh|bash|zsh|py|pyz|[cm]?[jt]s|rb|pl|php|lua|r|jl|jq|awk|sed|tcl|go|java|jar|wasm|ps1|exs)$`)
	interpreter = regexp.MustCompile(`^((ba|da|z|k|a)?sh|python|pypy|node(js)?|bun|deno|tsx|ruby|perl|php|lua|Rscript|julia|pwsh)[\d.]*$`)
	shellWord   = regexp.MustCompile(`"[^"]+"|'[^']+'|[^\s;&|()<>"'` + "`" + `]+`)
	inlineFlag  = regexp.MustCompile(`^-[a-z]*c$`)
)

// part is a piece of a command: literal text, or a file that counts by its content instead of its path.
type part struct {
	text string
	file bool
}

// partsOf splits a command into text and code files. A data file counts only by its name, because
// the command may write to it.
func partsOf(command []string) []part {
	program, err := exec.LookPath(command[0])
	if err != nil {
		program = command[0]
	}
	parts := []part{{text: filepath.Base(command[0])}, {text: program, file: true}} // one binary may serve under many names
	interpreted := interpreter.MatchString(parts[0].text)
	for i, arg := range command[1:] {
		parts = append(parts, part{text: "\x00"})
		switch flag, value, _ := strings.Cut(arg, "="); {
		case interpreted && inlineFlag.MatchString(command[i]):
			parts = appendInline(parts, arg)
		case strings.HasPrefix(flag, "-") && isCode(value, false):
			parts = append(parts, part{text: flag}, part{text: value, file: true})
		default:
			parts = append(parts, part{text: arg, file: isCode(arg, interpreted)})
		}
		interpreted = interpreted && strings.HasPrefix(arg, "-") || interpreter.MatchString(filepath.Base(arg))
	}
	return parts
}

// appendInline appends the parts of a script that is itself an argument, as in sh -c.
func appendInline(parts []part, script string) []part {
	end, interpreted := 0, false
	for _, at := range shellWord.FindAllStringIndex(script, -1) {
		word := strings.Trim(script[at[0]:at[1]], `"'`)
		if isCode(word, interpreted) {
			parts = append(parts, part{text: script[end:at[0]]}, part{text: word, file: true})
			end = at[1]
		}
		interpreted = interpreted && strings.HasPrefix(word, "-") || interpreter.MatchString(filepath.Base(word))
	}
	return append(parts, part{text: script[end:]})
}

// isCode reports whether path is a script or a program. The operand of an interpreter always is.
func isCode(path string, interpreted bool) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return false
	}
	if interpreted || scriptName.MatchString(path) {
		return true
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	var magic [4]byte
	_, _ = io.ReadFull(f, magic[:]) // a short file matches nothing
	return string(magic[:2]) == "#!" || slices.Contains([]string{"\x7fELF", "\xcf\xfa\xed\xfe"}, string(magic[:]))
}

// appendSources appends the files at or below each path. It omits hidden files and caches.
func appendSources(parts []part, paths []string) ([]part, error) {
	files := 0
	for _, path := range paths {
		root, err := filepath.EvalSymlinks(path)
		if err != nil {
			return parts, fmt.Errorf("source: %w", err)
		}
		err = filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			omit := file != root && (strings.HasPrefix(d.Name(), ".") || d.Name() == "__pycache__" || d.Name() == "node_modules")
			switch {
			case omit && d.IsDir():
				return filepath.SkipDir
			case omit || d.IsDir():
				return nil
			case files == maxSourceFiles:
				return fmt.Errorf("the sources have more than %d files", maxSourceFiles)
			}
			files++
			name, err := filepath.Rel(root, file)
			parts = append(parts, part{text: filepath.ToSlash(name)}, part{text: file, file: true})
			return err
		})
		if err != nil {
			return parts, fmt.Errorf("source %s: %w", path, err)
		}
	}
	return parts, nil
}

// hashedFile is the digest of a file, and the metadata that it had at the time.
type hashedFile struct {
	info fs.FileInfo
	sum  string
}

// hashFile returns the digest of a file. It reuses old if the file has not changed.
func hashFile(path string, old hashedFile) hashedFile {
	info, err := os.Stat(path)
	switch {
	case err != nil || !info.Mode().IsRegular():
		return hashedFile{sum: "missing"}
	case old.info != nil && os.SameFile(info, old.info) && info.Size() == old.info.Size() && info.ModTime().Equal(old.info.ModTime()):
		return old
	}
	f, err := os.Open(path)
	if os.IsPermission(err) { // a program can be executable but unreadable
		return hashedFile{info, fmt.Sprint(info.Size(), " bytes")}
	}
	h := sha256.New()
	if err == nil {
		defer f.Close()
		_, err = io.Copy(h, f)
	}
	if err != nil {
		return hashedFile{sum: "unreadable"} // the next call tries again
	}
	return hashedFile{info, hex.EncodeToString(h.Sum(nil))}
}

// version tracks the digest of an agent's command. Each task starts the command again, so an edited
// script takes effect without a restart, and the version has to follow.
type version struct {
	parts   []part
	sources []string
	current atomic.Pointer[string]
	changes atomic.Uint64 // number of new versions that were registered

	mu struct { // held during registration
		sync.Mutex
		files      map[string]hashedFile
		registered string
	}
}

func newVersion(cfg *Config) (*version, error) {
	v := &version{parts: append(partsOf(cfg.Command), part{text: "\x00\x00" + cfg.Revision}), sources: cfg.Sources}
	digest, err := v.measure()
	v.mu.registered = digest
	return v, err
}

func (v *version) String() string { return *v.current.Load() }

// measure computes the current digest. If a source cannot be listed, the digest covers the rest.
func (v *version) measure() (string, error) {
	parts, err := appendSources(slices.Clip(v.parts), v.sources)
	h, files := sha256.New(), map[string]hashedFile{}
	for _, p := range parts {
		text := p.text
		if p.file {
			files[p.text] = hashFile(p.text, v.mu.files[p.text])
			text = files[p.text].sum
		}
		fmt.Fprintf(h, "%t %d %s", p.file, len(text), text)
	}
	digest := api.CommandVersion + hex.EncodeToString(h.Sum(nil))
	v.mu.files = files
	v.current.Store(&digest)
	return digest, err
}

// checkVersion registers the agent again if its files have changed. It returns false if a task that
// the agent already holds may have been meant for another version.
func (a *Agent) checkVersion(ctx context.Context) (unchanged bool) {
	v := a.version
	if v == nil {
		return true
	}
	before := v.changes.Load()
	v.mu.Lock()
	defer v.mu.Unlock()
	m := a.cfg.Manifest
	if m.Version, _ = v.measure(); m.Version == v.mu.registered { // a source that cannot be listed changes the digest
		return v.changes.Load() == before
	}
	if _, err := a.cfg.Client.Register(ctx, m); err != nil {
		if ctx.Err() == nil {
			a.cfg.Logger.Warn("the command's files changed, but the new version cannot be registered", "layer", "L3", "agent", m.AgentID, "error", err)
		}
		return false
	}
	a.cfg.Logger.Info("the command's files changed; registered a new version", "layer", "L3", "agent", m.AgentID)
	v.mu.registered = m.Version
	v.changes.Add(1)
	return false
}

// watchVersion calls checkVersion until ctx is done.
func (a *Agent) watchVersion(ctx context.Context) {
	tick := time.NewTicker(versionInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			a.checkVersion(ctx)
		}
	}
}
