package sameuser

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"unsafe"

	"golang.org/x/sys/unix"
)

// socketID, diagRequest and diagReply have the layouts that sock_diag(7) gives them.
type socketID struct {
	LocalPort, RemotePort [2]byte // big-endian
	Local, Remote         [16]byte
	Interface             uint32
	Cookie                [2]uint32
}

type diagRequest struct {
	Header           unix.NlMsghdr
	Family, Protocol uint8
	_                [2]uint8
	States           uint32
	ID               socketID
}

type diagReply struct {
	Header     unix.NlMsghdr
	_          [4]uint8
	ID         socketID
	_          [3]uint32
	UID, Inode uint32
}

// owner returns who owns the TCP socket from local to remote, or the listener at local if remote is zero.
// It is one lookup in the kernel's hash table. /proc/net/tcp would list all sockets, and skip some while others close.
func owner(local, remote netip.AddrPort) (User, error) {
	const all = ^uint32(0)
	q := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, States: all, ID: socketID{Cookie: [2]uint32{all, all}}}
	q.Header = unix.NlMsghdr{Len: uint32(unsafe.Sizeof(q)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	if local.Addr().Is4() {
		q.Family = unix.AF_INET
	}
	binary.BigEndian.PutUint16(q.ID.LocalPort[:], local.Port())
	binary.BigEndian.PutUint16(q.ID.RemotePort[:], remote.Port())
	copy(q.ID.Local[:], local.Addr().AsSlice())
	copy(q.ID.Remote[:], remote.Addr().AsSlice())
	reply, err := ask(&q)
	if err != nil {
		return 0, fmt.Errorf("ask the kernel who owns %s: %w", local, err)
	}
	// In place of a missing connection, the kernel returns a listener at its address. A socket that its process
	// has closed has no inode, and may show root as its owner.
	isFound := reply.Header.Type == unix.SOCK_DIAG_BY_FAMILY && reply.ID.RemotePort == q.ID.RemotePort
	if !isFound || reply.Inode == 0 {
		return 0, errNoSocket
	}
	return User(reply.UID), nil
}

func ask(q *diagRequest) (reply diagReply, err error) {
	request, err := binary.Append(nil, binary.NativeEndian, q)
	if err != nil {
		return reply, err
	}
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return reply, err
	}
	defer func() { err = errors.Join(err, unix.Close(fd)) }()
	if _, err := unix.Write(fd, request); err != nil {
		return reply, err
	}
	answer := make([]byte, unsafe.Sizeof(reply)) // the kernel has answered during the write; the rest is cut off
	if _, err := unix.Read(fd, answer); err != nil {
		return reply, err
	}
	_, err = binary.Decode(answer, binary.NativeEndian, &reply)
	return reply, err
}
