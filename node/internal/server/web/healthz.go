package web

import (
	"net/http"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
)

// healthz reports that the process is alive, and tells waiting clients whether requests are slow at present.
func (s *server) healthz(w http.ResponseWriter, _ *http.Request) {
	if s.cfg.LongestOperation != nil {
		if limit := s.cfg.LongestOperation(); limit > 0 {
			w.Header().Set(api.TimeoutHeader, strconv.Itoa(int(limit/time.Second)))
		}
	}
	s.write(w, http.StatusOK, map[string]string{"status": "alive"})
}
