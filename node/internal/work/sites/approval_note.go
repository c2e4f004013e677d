package sites

import (
	"strings"

	"github.com/quorate/quorate/node/api"
)

// approvalInfix marks the note about a copy that awaits approval. Links of every release relay only the note's text, and
// the origin keeps it as the task's progress, so these words must not change.
const approvalInfix = " awaits approval at "

func approvalNote(copyID, place string) string { return "its copy " + copyID + approvalInfix + place }

// AwaitsApproval reports whether a task's progress says that its copy awaits approval.
func AwaitsApproval(p api.CopyProgress) bool { return strings.Contains(p.Copy, approvalInfix) }
