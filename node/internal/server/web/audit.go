package web

import (
	"fmt"
	"io"
	"net/http"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/reporting"
)

// fullExport streams the whole audit log in the format of ledger/proof. The argument list gives each shard's
// log size at a checkpoint, such as 0:12,1:400.
func (s *server) fullExport(w http.ResponseWriter, r *http.Request, list string) error {
	sizes, err := audit.ParseSizes(list)
	if err != nil {
		return err
	}
	out := &lazyBody{w: w, kind: "application/x-ndjson"}
	if _, err := audit.ExportAllOp.Call(r.Context(), s.table, audit.ExportAllInput{Sizes: sizes, To: out}); err != nil {
		if !out.begun {
			return err
		}
		s.cfg.Logger.Warn("export ended early", "layer", "L7", "error", err)
		panic(http.ErrAbortHandler) // abort, so that the client sees a truncated stream
	}
	return nil
}

// report streams a compliance report.
func (s *server) report(w http.ResponseWriter, r *http.Request) error {
	in, err := strict[api.ReportRequest](r)
	if err != nil {
		return err
	}
	out := &lazyBody{w: w, kind: "text/html; charset=utf-8"}
	if in.Format == "json" {
		out.kind = "application/json"
	}
	if _, err = reporting.CreateOp.Call(r.Context(), s.table, reporting.Input{ReportRequest: in, To: out}); err != nil && out.begun {
		panic(http.ErrAbortHandler) // abort, so that the client sees a truncated stream
	}
	return err
}

// lazyBody delays the response header until the first write, so that an earlier error can still be
// reported.
type lazyBody struct {
	w     http.ResponseWriter
	kind  string
	begun bool
}

func (b *lazyBody) Write(p []byte) (int, error) {
	if !b.begun {
		b.begun = true
		b.w.Header().Set("Content-Type", b.kind)
	}
	return b.w.Write(p)
}

func (s *server) checkpoint(w http.ResponseWriter, r *http.Request) error {
	b, err := audit.CheckpointOp.Call(r.Context(), s.table, ops.None{})
	if err != nil {
		return err
	}
	return plain(w, string(b))
}

func (s *server) auditKeys(w http.ResponseWriter, r *http.Request) error {
	keys, err := audit.KeysOp.Call(r.Context(), s.table, ops.None{})
	if err != nil {
		return err
	}
	return plain(w, keys)
}

func plain(w http.ResponseWriter, text string) error {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, err := io.WriteString(w, text)
	return err
}

// filtered reports whether f selects only part of the audit log.
func filtered(f *api.AuditFilter) bool {
	g := *f
	g.Shard = -1
	return f.Shard >= 0 || fmt.Sprint(g) != fmt.Sprint(api.AuditFilter{Shard: -1})
}
