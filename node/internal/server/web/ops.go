package web

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/server/limiter"
	"github.com/quorate/quorate/node/internal/work/agents"
)

// operation is an ops.Operation and its HTTP handler.
type operation struct {
	ops.Operation
	handle func(*server, http.ResponseWriter, *http.Request) error
}

// customHandlers holds the handlers of operations whose response is not a single JSON value.
var customHandlers = map[string]func(*server, http.ResponseWriter, *http.Request) error{
	"submit": (*server).submit, "declare_action": (*server).declare, "session": (*server).session, "events": (*server).events, "backup": (*server).backup,
	"export_records": (*server).export, "audit_checkpoint": (*server).checkpoint, "audit_keys": (*server).auditKeys, "create_report": (*server).report,
	"task_stream": (*server).taskStream, "create_ticket": (*server).createTicket, "put_file": (*server).putFile, "get_file": (*server).getFile,
}

func (s *server) operations() (list []operation) {
	for _, o := range s.table.All {
		if s.cfg.AdaptOp != nil {
			o = s.cfg.AdaptOp(s.table, o)
		}
		handle := customHandlers[o.Name]
		if o.Run != nil {
			handle = jsonHandler(o)
		}
		list = append(list, operation{o, handle})
	}
	return list
}

// jsonHandler returns a handler that runs o and writes its result as JSON.
func jsonHandler(o ops.Operation) func(*server, http.ResponseWriter, *http.Request) error {
	return func(s *server, w http.ResponseWriter, r *http.Request) error {
		v, err := o.Run(api.WithCaller(r.Context(), callerOf(r)), s.request(r))
		switch {
		case err != nil:
			return err
		case v == nil:
			w.WriteHeader(http.StatusNoContent)
		default:
			status := http.StatusOK
			if a, ok := v.(ops.StatusResponse); ok {
				status, v = a.Status, a.Body
			}
			s.write(w, status, v)
		}
		return nil
	}
}

// request converts r to an ops.Request.
func (s *server) request(r *http.Request) *ops.Request {
	q := &ops.Request{Path: r.PathValue, Query: r.URL.Query(), Body: func() ([]byte, error) { return body(r) }, Last: func() (func(), error) { return s.longPoll(r) }}
	if !r.ProtoAtLeast(1, 1) {
		q.MaxWait = proxiedWait
	}
	return q
}

// longPoll admits a request that may wait. A stopping node does not wait for a read. It does wait for a write, whose
// outcome would otherwise be unknown, so the wait in a write must end when the node starts to drain.
func (s *server) longPoll(r *http.Request) (leave func(), err error) {
	if r.Method == http.MethodGet {
		return s.endless(r)
	}
	return s.lasts(r)
}

// endless is like lasts, for a request that a stopping node interrupts without waiting for it.
func (s *server) endless(r *http.Request) (leave func(), err error) {
	limiter.StopTracking(r.Context())
	return s.lasts(r)
}

func (s *server) session(w http.ResponseWriter, r *http.Request) error {
	in, err := strict[agents.SessionBody](r)
	if err != nil {
		return err
	}
	leave, err := s.endless(r)
	if err != nil {
		return err
	}
	defer leave()
	rc := http.NewResponseController(w)
	out := json.NewEncoder(w)
	begun := false
	keepalives, process := r.Header.Get(api.KeepalivesHeader) == "true", r.Header.Get(api.ProcessHeader)
	_, err = agents.SessionOp.Call(r.Context(), s.table, agents.SessionInput{AgentID: r.PathValue("id"), Held: in.Held, Keepalives: keepalives, Process: process, Send: func(ev api.SessionEvent) error {
		if !begun {
			begun = true
			w.Header().Set("Content-Type", "application/x-ndjson")
			w.WriteHeader(200)
		}
		if err := out.Encode(ev); err != nil {
			return err
		}
		return rc.Flush()
	}})
	if err != nil && begun {
		_ = out.Encode(api.SessionEvent{Type: "end", Reason: err.Error(), Error: asError(err)})
		return nil
	}
	return err
}

func (s *server) export(w http.ResponseWriter, r *http.Request) error {
	q, err := ops.Read[audit.ExportQuery](r.Context(), s.request(r))
	if err != nil {
		return err
	}
	f := q.AuditFilter
	if !filtered(&f) {
		return s.fullExport(w, r, q.Sizes)
	}
	gone, err := audit.ArchivedOp.Unchecked(r.Context(), s.table, ops.None{})
	if err != nil {
		return err
	}
	for _, a := range gone.Archived { // report the records that the export cannot include
		if f.Shard < 0 || uint32(f.Shard) == a.Shard {
			w.Header().Add("Quorate-Archived", fmt.Sprintf("shard=%d; records=1-%d; file=%q; node=%q", a.Shard, a.Records, a.File, a.NodeID))
		}
	}
	buf := bufio.NewWriterSize(w, 64<<10)
	out := json.NewEncoder(buf)
	begun := false
	_, err = audit.ExportOp.Call(r.Context(), s.table, audit.ExportInput{Filter: f, Each: func(rec api.Record) error {
		if !begun {
			begun = true
			w.Header().Set("Content-Type", "application/x-ndjson")
		}
		return out.Encode(rec)
	}})
	switch {
	case err != nil && !begun:
		return err
	case err != nil:
		_ = buf.Flush()
		s.cfg.Logger.Warn("export ended early", "layer", "L7", "error", err)
		panic(http.ErrAbortHandler) // abort, so that the client sees a truncated stream
	case !begun:
		w.Header().Set("Content-Type", "application/x-ndjson")
	}
	return buf.Flush()
}

// backup streams a backup of one shard.
func (s *server) backup(w http.ResponseWriter, r *http.Request) error {
	shard, err := strconv.ParseUint(r.PathValue("shard"), 10, 32)
	if err != nil {
		return problem.InvalidArgument.Errorf("shard %q is not a number", r.PathValue("shard"))
	}
	out := &lazyBody{w: w, kind: "application/octet-stream"}
	buf := bufio.NewWriterSize(out, 256<<10)
	ctx := api.WithBackupCut(r.Context(), r.URL.Query().Get("cut"))
	if _, err = audit.BackupOp.Call(ctx, s.table, audit.BackupInput{Shard: uint32(shard), To: buf}); err == nil {
		err = buf.Flush()
	}
	if err != nil && out.begun {
		s.cfg.Logger.Warn("backup ended early", "layer", "L5", "shard", shard, "error", err)
		panic(http.ErrAbortHandler) // abort, so that the client sees a truncated stream
	}
	return err
}

// registerCompatAPI registers the operations of Config.ExtraOps, and the OpenAPI, health and llms.txt endpoints
// that platform certification expects under the same prefix.
func (s *server) registerCompatAPI(mux *http.ServeMux) {
	var list []operation
	for _, o := range s.cfg.ExtraOps(s.table) {
		list = append(list, operation{o, jsonHandler(o)})
		mux.Handle(o.Method+" "+o.Path, s.handler(list[len(list)-1]))
	}
	at := "GET " + s.cfg.BesidePrefix
	mux.HandleFunc(at+"/v1/openapi.json", openAPIHandler(list))
	mux.HandleFunc(at+"/v1/health", func(w http.ResponseWriter, _ *http.Request) {
		if err := s.ready(); err != nil {
			s.fail(w, err)
			return
		}
		s.write(w, http.StatusOK, map[string]any{"status": "ok", "version": s.cfg.Version, "timestamp": time.Now().UTC().Truncate(time.Second)})
	})
	mux.HandleFunc(at+"/llms.txt", s.llmsPage(""))
}
