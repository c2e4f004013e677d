package route

import (
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
)

// diskUse caches the disk usage of a node's data, by component.
type diskUse struct {
	Mu   sync.Mutex
	At   time.Time
	Last api.DiskParts
}

// Changed invalidates the cached measurement.
func (u *diskUse) Changed() {
	u.Mu.Lock()
	defer u.Mu.Unlock()
	u.At = time.Time{}
}
