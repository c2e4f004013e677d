// Package socket supports Unix sockets whose paths exceed the system's length limit.
package socket
