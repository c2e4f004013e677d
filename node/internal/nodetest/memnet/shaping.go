package memnet

import "time"

// Sizes on an Ethernet link.
const (
	maxSegment = 1448
	tcpHeaders = 66
	udpHeaders = 42
)

// SetUplink limits the rate at which the host sends TCP data to other hosts that have a limit; 0 removes it. All
// its connections share one queue without a bound, as on a link with the worst bufferbloat.
func (h *Host) SetUplink(bitsPerSecond int) { h.net.change(func() { h.uplink = bitsPerSecond }) }

// SetDelay adds a one-way delay to the TCP data that the host sends and receives from now on.
func (h *Host) SetDelay(d time.Duration) { h.net.change(func() { h.delay = d }) }

// Sent returns the bytes that the host has put on the network, with headers. It counts a separate acknowledgement
// for each TCP segment that the host receives, and so overestimates.
func (h *Host) Sent() int {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	return h.sent
}

// Writes returns how often the host has sent TCP data. Each time stands for a system call.
func (h *Host) Writes() int {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	return h.writes
}

func (h *Host) shaped(to *Host) bool { return h != to && h.uplink > 0 && to.uplink > 0 }

// transmit accounts for TCP data, and returns when it arrives. The caller holds the lock.
func (h *Host) transmit(to *Host, size int) time.Time {
	headers := tcpHeaders * max(1, (size+maxSegment-1)/maxSegment)
	h.writes++
	h.sent += size + headers
	to.sent += headers
	left := time.Now()
	if h.shaped(to) {
		if h.busyUntil.After(left) {
			left = h.busyUntil
		}
		left = left.Add(time.Duration(size+headers) * 8 * time.Second / time.Duration(h.uplink))
		h.busyUntil = left
	}
	return left.Add(h.net.latency + h.delay + to.delay)
}
