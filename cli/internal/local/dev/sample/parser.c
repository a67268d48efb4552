#include "calc.h"

static long parse_sum(struct lexer *lexer);

static long parse_factor(struct lexer *lexer)
{
	char token = lexer->token;
	long value = lexer->number;
	next_token(lexer);
	if (token == '-')
		return -parse_factor(lexer);
	if (token == '(') {
		value = parse_sum(lexer);
		next_token(lexer);
	}
	return value;
}

static long parse_product(struct lexer *lexer)
{
	long value = parse_factor(lexer);
	while (lexer->token == '*' || lexer->token == '/') {
		char operation = lexer->token;
		next_token(lexer);
		long right = parse_factor(lexer);
		value = operation == '*' ? value * right : value / right;
	}
	return value;
}

static long parse_sum(struct lexer *lexer)
{
	long value = parse_product(lexer);
	while (lexer->token == '+' || lexer->token == '-') {
		char operation = lexer->token;
		next_token(lexer);
		long right = parse_product(lexer);
		value = operation == '+' ? value + right : value - right;
	}
	return value;
}

long calculate(const char *text)
{
	struct lexer lexer = { text, 0, 0 };
	next_token(&lexer);
	return parse_sum(&lexer);
}
