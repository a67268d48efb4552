FROM busybox:1.37
WORKDIR /src
COPY . .
RUN echo "The calculator has $(cat *.c | wc -l) lines."
