package graphtest

// List returns a list of Python.
func List(elements ...any) Raw {
	opcodes := []byte("](")
	for _, element := range elements {
		opcodes = append(opcodes, encode(element)...)
	}
	return Raw(opcodes) + "e"
}

// Instance returns an object that is not persistent. Its class has a line feed after its module.
func Instance(class string, state any) Raw {
	return Raw("c"+class+"\n)\x81") + Raw(encode(state)) + "b"
}
