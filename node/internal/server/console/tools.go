package console

import (
	"encoding/json"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// modelStepsRead limits the large model responses that a page loads to name its tools.
const modelStepsRead = 16

// nameTools names the tool of each row tool/CALL_ID. Only the model's response that requested the call has that name.
func (v *visit) nameTools(task string, rows []stepRow, all []api.Step) {
	names, seen, loaded := map[string]string{}, map[uint64]bool{}, 0
	for i := range rows {
		r := &rows[i]
		at := strings.LastIndex(r.Name, "tool/")
		if at < 0 || r.step == nil {
			continue
		}
		var model api.Step
		for k := range all {
			if s := &all[k]; s.Seq < r.step.Seq && s.Seq > model.Seq && strings.HasPrefix(s.Name, r.Name[:at]+"model") {
				model = *s
			}
		}
		if model.Seq != 0 && !seen[model.Seq] {
			seen[model.Seq] = true
			if len(model.Value) == 0 && loaded < modelStepsRead {
				loaded++
				model, _ = v.stepAt(task, model.Seq) // on error, omit the name
			}
			var response any
			if json.Unmarshal(model.Value, &response) == nil {
				collectToolNames(response, names)
			}
		}
		r.Tool = names[r.Name[at+len("tool/"):]]
	}
}

// collectToolNames maps call IDs to tool names, for the response formats of the OpenAI Agents SDKs and the AI SDK.
func collectToolNames(value any, names map[string]string) {
	switch x := value.(type) {
	case []any:
		for _, item := range x {
			collectToolNames(item, names)
		}
	case map[string]any:
		for _, keys := range [][2]string{{"call_id", "name"}, {"callId", "name"}, {"toolCallId", "toolName"}} {
			id, _ := x[keys[0]].(string)
			if name, ok := x[keys[1]].(string); ok && id != "" {
				names[id] = name
			}
		}
		for _, item := range x {
			collectToolNames(item, names)
		}
	}
}
