package manual

// movedSections maps each released topic that has lost its heading to the page or section that covers it now.
var movedSections = map[string]string{
	"crew/crews":                              "crew",
	"design/design-decisions":                 "design",
	"design/dispatch-paths":                   "design/6-scheduling",
	"design/life-of-a-task":                   "design",
	"design/limits-of-scale":                  "limits/limits-of-scale",
	"layers/layers":                           "layers",
	"mcp-clients/wait-for-the-server":         "tool-waits",
	"mcp-rules/claim-a-task":                  "mcp-rules/claim-tasks-and-reserve-files",
	"mcp-rules/name-a-verifier":               "mcp-tools/submit_task",
	"mcp-rules/report-an-outcome":             "mcp-tools/finish_task",
	"mcp-rules/reserve-files":                 "mcp-rules/claim-tasks-and-reserve-files",
	"model-clients/sources-of-a-task-key":     "model-clients/sources-of-a-task-api-key",
	"task-keys/task-keys":                     "task-keys",
	"testing/check-that-the-tests-catch-bugs": "chaos/mutation-testing",
	"webhooks/webhooks":                       "webhooks",
}
