package contain

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestUnexpectedPanicFailsTheTest(t *testing.T) {
	if os.Getenv("CONTAIN_TEST_CHILD") != "" {
		defer func() { _ = recover() }() // as net/http does
		h := Handler(slog.New(slog.DiscardHandler), http.HandlerFunc(func(http.ResponseWriter, *http.Request) { explode() }))
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil))
		return
	}
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "CONTAIN_TEST_CHILD=1")
	out, err := child.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "contain.explode") {
		t.Errorf("the test ended with %v, want a failure with the panic's stack:\n%s", err, out)
	}
}
