package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/quorate/quorate/chaos/internal/oracle"
)

// The mock remote agent follows A2A 1.0. That protocol does not require an agent to deduplicate messages or
// to create a task for each message.

type object = map[string]any

type a2aRequest struct {
	ID     json.RawMessage `json:"id"`
	Method string          `json:"method"`
	Params struct {
		ID        string `json:"id"`
		ContextID string `json:"contextId"`
		Message   struct {
			ContextID string `json:"contextId"`
			Parts     []struct {
				Data input `json:"data"`
			} `json:"parts"`
		} `json:"message"`
	} `json:"params"`
}

func serveCard(rw http.ResponseWriter, r *http.Request) {
	fmt.Fprintf(rw, `{"name":"mock","skills":[{"id":%q}],"supportedInterfaces":[{"url":%q,"protocolBinding":"JSONRPC","protocolVersion":"1.0"}]}`,
		action+":"+poolA2A, "http://"+r.Host+"/a2a")
}

func remoteTask(id, state string) object {
	return object{"id": id, "contextId": id, "status": object{"state": "TASK_STATE_" + state}}
}

func dataMessage(data json.RawMessage) object {
	return object{"messageId": "reply", "role": "ROLE_AGENT", "parts": []object{{"data": data}}}
}

func (w *Workload) serveA2A(rw http.ResponseWriter, r *http.Request) {
	var req a2aRequest
	if !decode(rw, r, &req) {
		return
	}
	p, out := req.Params, object{"jsonrpc": "2.0", "id": req.ID}
	switch key, known := w.remoteTasks.Load(p.ID + p.ContextID); {
	case req.Method == "SendMessage" && len(p.Message.Parts) > 0:
		out["result"] = w.receiveMessage(r.Context(), p.Message.ContextID, p.Message.Parts[0].Data.Key)
	case req.Method == "ListTasks" && known: // the A2A spec omits artifacts from lists
		out["result"] = object{"tasks": []object{remoteTask(p.ContextID, "COMPLETED")}}
	case req.Method == "ListTasks":
		out["result"] = object{"tasks": []object{}}
	case known:
		t := remoteTask(p.ID, "COMPLETED")
		t["artifacts"] = []object{{"artifactId": "receipt", "parts": []object{{"data": receipt(key.(string))}}}}
		out["result"] = t
	default:
		out["error"] = object{"code": -32001, "message": "task not found"}
	}
	rw.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(rw).Encode(out) // the node may be gone
}

func (w *Workload) receiveMessage(ctx context.Context, id, key string) object {
	r, err := w.perform(ctx, attempt{Key: key, Agent: poolA2A})
	if err == nil && (r.delay == 0 || modeOf(key) == modeListed) {
		w.remoteTasks.Store(id, key)
	}
	if err != nil || r.delay == noResponse {
		panic(http.ErrAbortHandler) // drops the connection
	}
	if r.delay > 0 {
		Sleep(ctx, r.delay)
		return object{"message": dataMessage(r.result)}
	}
	t := remoteTask(id, "WORKING")
	// Once a node has crashed, stop sending data parts, so that the run can check the other rules.
	if modeOf(key) == modeDataPart && !w.crashed() {
		t["status"].(object)["message"] = dataMessage(json.RawMessage(`{"tool":"lookup"}`))
	}
	return object{"task": t}
}

func (w *Workload) crashed() (yes bool) {
	w.log.With(func() {
		yes = slices.ContainsFunc(w.log.Reported, func(v oracle.Violation) bool { return v.Rule == oracle.RuleCrash })
	})
	return yes
}
