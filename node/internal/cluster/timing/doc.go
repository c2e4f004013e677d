// Package timing derives every timeout that depends on the network between nodes.
//
// A network profile sets the heartbeat interval and the election timeout, and
// either can be overridden. Other packages declare their timeouts for a LAN and
// pass them through a method of [Timing], which leaves them unchanged for the
// default settings and never shortens them.
//
// Safety must not depend on a timeout being equal on two nodes, because
// settings differ during a rolling change.
package timing
