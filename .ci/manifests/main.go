// Command manifests builds a directory's kustomization and validates the result as far as possible
// without a cluster. It checks fields and types strictly against the Kubernetes API, and the names
// by which the parts of a StatefulSet or Deployment refer to each other. Then it prints the
// arguments of the workload's first container, one per line:
//
//	manifests DIRECTORY WORKLOAD
package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	apps "k8s.io/api/apps/v1"
	autoscaling "k8s.io/api/autoscaling/v2"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
	"sigs.k8s.io/yaml"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: manifests DIRECTORY WORKLOAD")
		os.Exit(2)
	}
	sets, err := read(os.Args[1])
	if err == nil && sets[os.Args[2]] == nil {
		err = fmt.Errorf("there is no StatefulSet or Deployment %s", os.Args[2])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "manifests:", err)
		os.Exit(1)
	}
	for _, arg := range sets[os.Args[2]].Spec.Template.Spec.Containers[0].Args {
		fmt.Println(arg)
	}
}

// read builds the kustomization of a directory, and gives its StatefulSets by name. It gives
// a Deployment as the StatefulSet with the same pods.
func read(dir string) (map[string]*apps.StatefulSet, error) {
	built, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(), dir)
	if err != nil {
		return nil, err
	}
	sets := map[string]*apps.StatefulSet{}
	deployments := map[string]*apps.Deployment{}
	var scalers []*autoscaling.HorizontalPodAutoscaler
	var errs []error
	for _, r := range built.Resources() {
		var into any
		switch kind := r.GetApiVersion() + " " + r.GetKind(); kind {
		case "apps/v1 StatefulSet":
			set := &apps.StatefulSet{}
			sets[r.GetName()], into = set, set
		case "apps/v1 Deployment":
			d := &apps.Deployment{}
			deployments[r.GetName()], into = d, d
		case "autoscaling/v2 HorizontalPodAutoscaler":
			scaler := &autoscaling.HorizontalPodAutoscaler{}
			scalers, into = append(scalers, scaler), scaler
		case "v1 Namespace":
			into = &core.Namespace{}
		case "v1 Secret":
			into = &core.Secret{}
		case "v1 Service":
			into = &core.Service{}
		case "policy/v1 PodDisruptionBudget":
			into = &policy.PodDisruptionBudget{}
		default:
			errs = append(errs, fmt.Errorf("%s %s: this check does not know the kind yet", kind, r.GetName()))
			continue
		}
		text, err := r.AsYAML()
		if err == nil {
			err = yaml.UnmarshalStrict(text, into)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s %s: %w", r.GetKind(), r.GetName(), err))
		}
	}
	for name, d := range deployments {
		sets[name] = &apps.StatefulSet{Spec: apps.StatefulSetSpec{Selector: d.Spec.Selector, Template: d.Spec.Template}}
	}
	for _, s := range scalers {
		if target := s.Spec.ScaleTargetRef; target.Kind != "Deployment" || deployments[target.Name] == nil {
			errs = append(errs, fmt.Errorf("HorizontalPodAutoscaler %s: there is no Deployment %s", s.Name, target.Name))
		}
	}
	for name, set := range sets {
		if err := fits(set); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", name, err))
		}
	}
	return sets, errors.Join(errs...)
}

// fits checks a StatefulSet for mistakes that would make an API server reject it, or keep its pods
// from starting.
func fits(set *apps.StatefulSet) error {
	var errs []error
	pod := set.Spec.Template
	if set.Spec.Selector == nil || !maps.Equal(set.Spec.Selector.MatchLabels, pod.Labels) {
		errs = append(errs, errors.New("its selector is not the labels of its pods"))
	}
	var volumes []string
	for _, v := range pod.Spec.Volumes {
		volumes = append(volumes, v.Name)
	}
	for _, v := range set.Spec.VolumeClaimTemplates {
		volumes = append(volumes, v.Name)
	}
	if len(pod.Spec.Containers) == 0 {
		errs = append(errs, errors.New("it has no container"))
	}
	for _, c := range pod.Spec.Containers {
		for _, m := range c.VolumeMounts {
			if !slices.Contains(volumes, m.Name) {
				errs = append(errs, fmt.Errorf("container %s mounts %s, which is not a volume", c.Name, m.Name))
			}
		}
		for _, p := range []*core.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
			isProbedPort := func(have core.ContainerPort) bool { return have.Name == p.HTTPGet.Port.StrVal }
			if p != nil && p.HTTPGet != nil && !slices.ContainsFunc(c.Ports, isProbedPort) {
				errs = append(errs, fmt.Errorf("container %s is probed at %s, which is not one of its ports", c.Name, &p.HTTPGet.Port))
			}
		}
	}
	return errors.Join(errs...)
}
