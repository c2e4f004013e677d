package faultnet

import (
	"encoding/binary"
	"net"
	"strconv"

	"golang.org/x/sys/unix"
)

// diagRequest is a netlink header and struct inet_diag_req_v2; see sock_diag(7).
type diagRequest struct {
	Header                unix.NlMsghdr
	Family, Protocol      uint8
	_                     [6]byte
	LocalPort, RemotePort [2]byte
	Local, Remote         [16]byte
	_                     uint32
	Cookie                int64
}

const (
	noCookie    = -1
	inodeOffset = unix.SizeofNlMsghdr + 68 // of idiag_inode in a response
)

// queryInode asks the kernel for the inode of one IPv4 TCP socket. It returns "" if that fails.
func queryInode(local, remote *net.TCPAddr) string {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return ""
	}
	defer unix.Close(fd)
	r := diagRequest{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, Cookie: noCookie}
	r.Header = unix.NlMsghdr{Len: uint32(binary.Size(r)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	binary.BigEndian.PutUint16(r.LocalPort[:], uint16(local.Port))
	binary.BigEndian.PutUint16(r.RemotePort[:], uint16(remote.Port))
	copy(r.Local[:], local.IP.To4())
	copy(r.Remote[:], remote.IP.To4())
	request, _ := binary.Append(nil, binary.NativeEndian, r) // r has a fixed size
	if _, err := unix.Write(fd, request); err != nil {
		return ""
	}
	var response [inodeOffset + 4]byte
	n, err := unix.Read(fd, response[:])
	if err != nil || n < len(response) || binary.NativeEndian.Uint16(response[4:]) != unix.SOCK_DIAG_BY_FAMILY {
		return ""
	}
	return strconv.FormatUint(uint64(binary.NativeEndian.Uint32(response[inodeOffset:])), 10)
}
