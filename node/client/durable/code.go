package durable

// A deploy may change the arguments of saved steps, so a replay compares them only if the same code has saved the step.

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"sync"

	"github.com/quorate/quorate/node/api"
)

const (
	codeDigestBytes = 6
	buildIDWindow   = 32 << 10 // the linker puts the build ID within this many bytes of a file's start
)

// codeDigest identifies the code of a worker with the given version.
func codeDigest(version string) string {
	sum := sha256.Sum256([]byte(executableDigest() + version))
	return hex.EncodeToString(sum[:codeDigestBytes])
}

// executableDigest is empty if the executable cannot be read. Only the version then identifies the code.
var executableDigest = sync.OnceValue(func() string {
	file, err := openExecutable()
	if err != nil {
		return ""
	}
	defer file.Close()
	hash := sha256.New()
	head, err := io.ReadAll(io.TeeReader(io.LimitReader(file, buildIDWindow), hash))
	if err == nil && !hasBuildID(head) {
		_, err = io.Copy(hash, file)
	}
	if err != nil {
		return ""
	}
	return string(hash.Sum(nil))
})

func openExecutable() (*os.File, error) {
	if file, err := os.Open("/proc/self/exe"); err == nil { // a deploy may have replaced the file at its path
		return file, nil
	}
	path, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return os.Open(path)
}

// hasBuildID looks for an ELF note with the 83 bytes of a build ID that the go command has derived from the content.
func hasBuildID(head []byte) bool {
	return bytes.Contains(head, []byte("\x53\x00\x00\x00\x04\x00\x00\x00Go\x00\x00"))
}

// compareCode notes which of the kept steps other code has saved. Call with the lock held.
func (r *run) compareCode(listing *api.StepPage, version string) {
	r.mu.codeSince = listing.CodeSince
	if code := codeDigest(version); code != listing.Code {
		r.mu.newCode = code
		r.mu.codeSince = r.replayed
	}
}

// fromOtherCode reports whether other code may have saved the fingerprint of the call name.
func (h *history) fromOtherCode(name string) bool {
	step := h.record(name)
	renumbered := step.Kind != api.StepValue && step.State != api.StepOpen // a wait gets a new number when it finishes
	return h.codeSince > 0 && (step.Seq <= h.codeSince || renumbered)
}
