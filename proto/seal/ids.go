package seal

// DockerConfig is the id of the secret that holds a config.json of the docker program. Workers use its
// credentials to pull base images, to push, and for caches.
const DockerConfig = "docker-config"
