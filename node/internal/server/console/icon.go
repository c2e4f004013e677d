package console

import (
	"fmt"
	"net/http"
	"strconv"
)

// icon serves the favicon. It shows the number of items that need attention, or the logo if there
// are none.
func icon(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "image/svg+xml")
	w.Header().Set("Cache-Control", "max-age=86400")
	inside := `<g fill="#fff"><circle cx="16" cy="10" r="4"/><circle cx="9" cy="22" r="4"/><circle cx="23" cy="22" r="4"/></g>`
	if n, err := strconv.Atoi(r.URL.RawQuery); err == nil && n > 0 {
		text := strconv.Itoa(n)
		if n > 99 {
			text = "99"
		}
		inside = `<text x="16" y="23" font-family="system-ui" font-size="20" font-weight="700" fill="#fff" text-anchor="middle">` + text + `</text>`
	}
	_, _ = fmt.Fprintf(w, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32"><rect width="32" height="32" rx="7" fill="#14201f"/>%s</svg>`, inside)
}
