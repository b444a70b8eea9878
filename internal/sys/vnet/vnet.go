// Package vnet has the operating system's network for gossip, the dialing of names, and the control of TCP's segment size.
package vnet

import (
	"context"
	"net"
)

// OS is the operating system's network.
type OS struct{}

// Listen implements gossip.Network.
func (OS) Listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

// Dial implements gossip.Network.
func (OS) Dial(ctx context.Context, address string) (net.Conn, error) {
	return DialTCP(ctx, &net.Dialer{ControlContext: ControlDial}, address)
}

const receiveBuffer = 2 << 20

// ListenPacket implements gossip.Network.
func (OS) ListenPacket(address string) (net.PacketConn, error) {
	local, err := net.ResolveUDPAddr("udp", address)
	if err != nil {
		return nil, err
	}
	udp, err := net.ListenUDP("udp", local)
	if err != nil {
		return nil, err
	}
	// The kernel's default holds few packets. It may refuse this much, so take what it gives.
	for size := receiveBuffer; size > 0 && udp.SetReadBuffer(size) != nil; size /= 2 {
	}
	return udp, nil
}
