package term

// Filter tells, byte by byte, which parts of a stream Text removes: escape sequences, and ASCII
// control characters that do not move the cursor. The zero value is ready.
type Filter struct {
	awaits awaited
	length int // of the control sequence so far
}

// awaited is what a Filter expects next. Its cases follow sequence.parseFrom.
type awaited uint8

const (
	awaitsText awaited = iota
	awaitsKind
	awaitsFinalByte
	awaitsEndOfString
	awaitsOneByte
)

// IsInSequence reports whether an escape sequence has begun, and has not ended.
func (f *Filter) IsInSequence() bool { return f.awaits != awaitsText }

// Removes takes the next byte of the stream, and reports whether Text removes it.
func (f *Filter) Removes(b byte) bool {
	if f.awaits == awaitsText && b >= ' ' && b != 0x7f {
		return false
	}
	return f.removesSpecial(b)
}

// removesSpecial is Removes for a control character or a byte within an escape sequence. It advances f.awaits
// through the sequence. A newline ends any sequence, so that an unfinished one hides at most one line.
func (f *Filter) removesSpecial(b byte) bool {
	breaksSequence := f.awaits == awaitsFinalByte && (b < ' ' || b > 0x7e)
	if b == '\n' || breaksSequence {
		f.awaits = awaitsText
	}
	switch f.awaits {
	case awaitsText:
		if b == escape {
			f.awaits = awaitsKind
		}
		isLayout := b == '\n' || b == '\r' || b == '\t' || b == '\b'
		return b == 0x7f || (b < ' ' && !isLayout)
	case awaitsKind:
		f.awaits = awaitedAfterKind(b)
		f.length = 2
	case awaitsFinalByte:
		f.length++
		if b >= 0x40 || f.length == maxSequence {
			f.awaits = awaitsText
		}
	case awaitsEndOfString:
		switch b {
		case bell:
			f.awaits = awaitsText
		case escape:
			f.awaits = awaitsOneByte
		}
	case awaitsOneByte:
		f.awaits = awaitsText
	}
	return true
}

// awaitedAfterKind returns what follows the second byte of an escape sequence.
func awaitedAfterKind(b byte) awaited {
	switch b {
	case '[':
		return awaitsFinalByte
	case ']', 'P', '_', '^', 'X':
		return awaitsEndOfString
	case '(', ')', '#', '%':
		return awaitsOneByte
	}
	return awaitsText
}
