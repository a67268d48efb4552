test: check
	./check

check: check.o lexer.o parser.o

check.o lexer.o parser.o: calc.h
