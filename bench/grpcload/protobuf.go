package main

import "encoding/binary"

// A message is encoded protobuf. The numbers of the fields are those of etcd's rpc.proto.
type message []byte

func (m message) withBytes(field uint64, value []byte) message {
	return append(binary.AppendUvarint(binary.AppendUvarint(m, field<<3|2), uint64(len(value))), value...)
}

func (m message) withNumber(field, value uint64) message {
	return binary.AppendUvarint(binary.AppendUvarint(m, field<<3), value)
}

// last returns the last value of a field, as a number or as bytes, and how often the field occurs.
func (m message) last(field uint64) (number uint64, content message, count int) {
	for len(m) > 0 {
		tag, tagSize := binary.Uvarint(m)
		value, valueSize := binary.Uvarint(m[tagSize:])
		m = m[tagSize+valueSize:]
		var inner message
		if tag&7 == 2 {
			inner, m = m[:value], m[value:]
		}
		if tag>>3 == field {
			number, content, count = value, inner, count+1
		}
	}
	return number, content, count
}

func (m message) number(field uint64) uint64 {
	number, _, _ := m.last(field)
	return number
}

func (m message) content(field uint64) message {
	_, content, _ := m.last(field)
	return content
}

func (m message) count(field uint64) int {
	_, _, count := m.last(field)
	return count
}

func (m message) revision() uint64 {
	return m.content(1).number(3)
}
