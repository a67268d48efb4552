#include <ctype.h>
#include <stdlib.h>

#include "calc.h"

void next_token(struct lexer *lexer)
{
	while (*lexer->rest == ' ')
		lexer->rest++;
	lexer->token = *lexer->rest;
	if (isdigit((unsigned char)lexer->token)) {
		char *end;
		lexer->token = NUMBER;
		lexer->number = strtol(lexer->rest, &end, 10);
		lexer->rest = end;
	} else if (lexer->token != 0) {
		lexer->rest++;
	}
}
