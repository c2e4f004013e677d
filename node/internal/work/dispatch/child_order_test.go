package dispatch

import "testing"

func TestChildBatchesWaitOnlyForTheirOwnQueue(t *testing.T) {
	var batches childBatches
	queue := childQueue{shard: 1}
	_, finishFirst := batches.add(queue)
	first, finishSecond := batches.add(queue)
	for _, other := range []childQueue{{shard: 2}, {shard: 1, band: 1}} {
		if previous, _ := batches.add(other); previous != nil {
			t.Errorf("the first batch of %+v waits, want it to start at once", other)
		}
	}
	if first == nil {
		t.Fatal("the second batch starts at once, want it to wait for the first")
	}
	finishFirst()
	<-first
	if !batches.pending(queue) {
		t.Error("no batch is pending after the first, want the second")
	}
	finishSecond()
	if batches.pending(queue) {
		t.Error("a batch is pending after the last, want none")
	}
}
