import{Fa as f,P as p,b as o,k as r,q as e,ua as t,v as m}from"./shared.js";e();p();f();r();o(m(t,{}),document.getElementById("app"));
