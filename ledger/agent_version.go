package ledger

import (
	"crypto/sha256"
	"encoding/hex"
)

// AgentVersion identifies the command, model and manifest of a registered agent. Evidence and
// certificates apply to one version.
func AgentVersion(manifest []byte) string {
	sum := sha256.Sum256(manifest)
	return hex.EncodeToString(sum[:8])
}
