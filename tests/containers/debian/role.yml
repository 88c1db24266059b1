# What a role for Debian's Redis does. `state` is `present` or `latest`.
- hosts: localhost
  gather_facts: false
  tasks:
    - name: Install each package, as roles name them
      apt:
        name: "{{ item }}"
        state: "{{ state }}"
      loop: [redis-tools, redis-server, redis-sentinel, redis]

    - name: Configure the server
      lineinfile:
        path: /etc/redis/redis.conf
        regexp: "^maxmemory "
        line: maxmemory 55555555
      notify: Restart the services

    - name: Run the server
      service:
        name: redis-server
        state: started
        enabled: true

    - name: Run the sentinel
      systemd:
        name: redis-sentinel
        state: started
        enabled: true

  handlers:
    - name: Restart the services
      service:
        name: "{{ item }}"
        state: restarted
      loop: [redis-server, redis-sentinel]
