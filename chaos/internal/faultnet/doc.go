// Package faultnet injects network faults from user space, without root.
//
// A [Network] proxies TCP and UDP between named hosts on loopback. Cutting a
// direction behaves like packet loss: datagrams are dropped, while stream data
// and the end of a stream are held and arrive when the link heals. Neither side
// sees an error. [Network.Throttle] limits the TCP bandwidth of a host instead, and
// [Network.Break] loses data together with its connection.
//
// A [Duplicator] is an HTTP proxy that keeps copies of requests and delivers
// them again later, as TCP does after a client has retried at another node.
// [Unreliable] is a client's transport that delays and duplicates requests at random.
package faultnet
