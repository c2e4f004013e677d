package scriptmodel

import (
	"encoding/json"
	"net/http"
)

type google struct{}

func (google) parse(body []byte, r *Request) error {
	var in struct {
		Tools            []struct{ FunctionDeclarations []struct{ Name string } }
		GenerationConfig struct{ ResponseJSONSchema, ResponseSchema json.RawMessage }
		Contents         []struct {
			Role  string
			Parts []struct {
				Text                           string
				FunctionCall, FunctionResponse *struct {
					Name           string
					Args, Response json.RawMessage
				}
			}
		}
	}
	if err := json.Unmarshal(body, &in); err != nil {
		return err
	}
	r.auxiliary = in.GenerationConfig.ResponseJSONSchema != nil || in.GenerationConfig.ResponseSchema != nil
	for _, group := range in.Tools {
		for _, t := range group.FunctionDeclarations {
			r.Tools = append(r.Tools, t.Name)
		}
	}
	for _, c := range in.Contents {
		for _, p := range c.Parts {
			switch {
			case p.FunctionCall != nil:
				r.add(Call, p.FunctionCall.Name+" "+string(p.FunctionCall.Args))
			case p.FunctionResponse != nil:
				r.add(Result, string(p.FunctionResponse.Response))
			case c.Role == "model":
				r.add(Assistant, p.Text)
			default:
				r.add(User, p.Text)
			}
		}
	}
	return nil
}

func (google) respond(w http.ResponseWriter, r Request, reply Reply, _ string) {
	parts := []object{}
	if reply.Text != "" {
		parts = append(parts, object{"text": reply.Text})
	}
	if name, input := reply.call(r.Tools); name != "" {
		parts = append(parts, object{"functionCall": object{"name": name, "args": input}})
	}
	response := object{
		"candidates": []object{{"content": object{"role": "model", "parts": parts}, "finishReason": "STOP"}},
		"usageMetadata": object{"promptTokenCount": reply.InputTokens, "candidatesTokenCount": reply.OutputTokens,
			"totalTokenCount": reply.InputTokens + reply.OutputTokens},
	}
	if r.stream {
		writeEvents(w, response)
	} else {
		writeJSON(w, http.StatusOK, response)
	}
}

func (google) reject(w http.ResponseWriter, reply Reply) {
	e := object{"code": reply.Status, "message": http.StatusText(reply.Status)}
	if reply.LimitSeconds > 0 {
		e["status"], e["message"] = "RESOURCE_EXHAUSTED", "You exceeded your current quota."
		e["details"] = []object{{"@type": "type.googleapis.com/google.rpc.QuotaFailure",
			"violations": []object{{"quotaId": "GenerateRequestsPerDayPerProjectPerModel"}}}}
	}
	writeJSON(w, reply.Status, object{"error": e})
}
