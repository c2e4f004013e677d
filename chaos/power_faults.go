package chaos

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/chaos/internal/faultdisk"
	"github.com/quorate/quorate/chaos/proc"
)

// addVolume gives a new node a file system of its own, which a power cut needs. If that fails for the first node,
// the run has no power cuts.
func (p *processes) addVolume(n *proc.Node) error {
	if p.noVolumes != nil {
		return nil
	}
	v, err := faultdisk.NewVolume(n.Data + ".disk")
	if err != nil && len(p.volumes) == 0 {
		p.noVolumes = err
		return nil
	}
	if err == nil {
		p.volumes[n.ID], n.Data = v, filepath.Join(v.Dir, "data")
	}
	return err
}

// syncVolume makes the run's own changes to a node's files durable, so that a power cut drops only the node's writes.
func (p *processes) syncVolume(id string) error {
	if v := p.volumes[id]; v != nil {
		return v.Sync()
	}
	return nil
}

// closeVolume deletes the volume of a stopped node. With Keep, it first copies the data next to the logs.
func (p *processes) closeVolume(id string) (err error) {
	v := p.volumes[id]
	if v == nil {
		return nil
	}
	delete(p.volumes, id)
	if p.keep {
		err = copyData(v.Dir, filepath.Join(p.cluster.Dir(), id))
	}
	return errors.Join(err, v.Close())
}

// replaceData gives a stopped node the data directory from. The previous one stays beside it.
func (p *processes) replaceData(n *proc.Node, from string) error {
	if err := os.Rename(n.Data, n.Data+".before"); err != nil {
		return err
	}
	return errors.Join(copyData(from, n.Data), p.syncVolume(n.ID))
}

// cutPower stops nodes at the same moment, and drops their unsynced writes.
func (p *processes) cutPower(ids []string) (err error) {
	for _, id := range ids {
		p.Freeze(id) // unlike Kill, it does not wait
	}
	for _, id := range ids {
		p.Kill(id)
		err = errors.Join(err, p.volumes[id].CutPower())
	}
	return err
}
