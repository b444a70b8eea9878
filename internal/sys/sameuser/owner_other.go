//go:build !linux

package sameuser

import (
	"errors"
	"net/netip"
)

func owner(_, _ netip.AddrPort) (User, error) { return 0, errors.ErrUnsupported }
