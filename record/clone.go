package record

// CloneInto is like Clone, but uses the caller's memory: keys and values are copied to the start of
// buf if buf is large enough, and otherwise to a new buffer. It returns the copy and the buffer that
// the copy points into.
func (r *Record) CloneInto(buf []byte) (Record, []byte) {
	size := len(r.Key) + len(r.Value)
	for i := range r.Headers {
		size += len(r.Headers[i].Value)
	}
	// Allocate even if size is 0: slicing a nil buf would turn an empty key or value into null.
	if buf == nil || cap(buf) < size {
		buf = make([]byte, 0, size)
	}
	buf = buf[:0]
	c := Record{Offset: r.Offset, Timestamp: r.Timestamp}
	c.Key, buf = place(buf, r.Key)
	c.Value, buf = place(buf, r.Value)
	if r.Headers != nil {
		c.Headers = make([]Header, len(r.Headers))
		for i, h := range r.Headers {
			c.Headers[i].Key = h.Key
			c.Headers[i].Value, buf = place(buf, h.Value)
		}
	}
	return c, buf
}

// place appends b to buf, which must have the capacity, and returns the copy and the extended buf. The
// copy is nil only if b is nil.
func place(buf, b []byte) (placed, rest []byte) {
	if b == nil {
		return nil, buf
	}
	start := len(buf)
	buf = append(buf, b...)
	return buf[start:len(buf):len(buf)], buf
}
