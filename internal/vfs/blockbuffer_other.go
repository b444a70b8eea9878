//go:build !linux

package vfs

import "errors"

func mapHugePages(int) ([]byte, error) { return nil, errors.ErrUnsupported }
