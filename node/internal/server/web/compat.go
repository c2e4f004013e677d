package web

import (
	"net/http"
	"time"
)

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
